"""Upgrades three members from the previous release's package, and rolls them back. Run by `.ci/run upgrade`."""

import json
import os
import shutil
from pathlib import Path

from host import OUTSIDE, Host
from ledger import Ledger, encode
from test_cluster import ADDRESSES, CTL, TLS, Hosts

INSTALL_PREVIOUS = "dpkg -i previous.deb"
SHORT_LOG = ("snapshot-count: 50", "snapshot-catchup-entries: 10")
WRITES_FOR_A_SNAPSHOT = 120


class Upgrade(Hosts):
    def install(self, host: Host) -> None:
        [package] = Path(os.environ["VARVE_PREVIOUS_TREE"]).glob("target/packages/*.deb")
        shutil.copy(package, host.root / "root/previous.deb")
        self.install_previous(host)

    def install_previous(self, host: Host) -> None:
        self.assertNotIn("not ready", host.run(INSTALL_PREVIOUS))

    def install_current(self, host: Host) -> None:
        self.assertNotIn("warning", host.install())

    def running_build(self, host: Host) -> str:
        """Until the next release, both builds report the same version."""
        return host.run("cksum < /proc/$(systemctl show varve -P MainPID)/exe")

    def check(self, ledger: Ledger) -> None:
        ledger.wait_for_writes(20)
        self.hosts["a"].wait(f"{CTL} endpoint health")
        self.assertEqual(ledger.check(), [])
        revision = max(version.revision for version in ledger.acknowledged.copy().values())
        hashes = json.loads(self.hosts["a"].run(f"{CTL} endpoint hashkv --rev {revision} -w json"))
        self.assertEqual(len(hashes), 3)
        self.assertEqual(len({(it["HashKV"]["hash"], it["HashKV"]["compact_revision"]) for it in hashes}), 1, hashes)
        self.assertEqual(self.hosts["a"].run(f"{CTL} alarm list"), "")
        for host in self.hosts.values():
            self.assertEqual(host.show("varve", "NRestarts"), "0", host.logs())
            # A member that replaces its data with a peer's would otherwise pass every check.
            host.run("cd /var/lib/varve/default; [ ! -e member/corrupt ]")

    def send_snapshot(self, ledger: Ledger, sender: str, receiver: str) -> None:
        host = self.hosts[receiver]
        member = ledger.call(ADDRESSES[sender], "maintenance/status")["header"]["member_id"]
        host.wait(f"{CTL} move-leader {int(member):x}")
        host.run("systemctl stop varve")
        ledger.wait_for_writes(WRITES_FOR_A_SNAPSHOT)
        host.run("systemctl start varve")
        host.wait("journalctl _PID=$(systemctl show varve -P MainPID) | grep -q 'applied snapshot'")
        self.check(ledger)

    def upgrade_and_roll_back(self, engine: str) -> None:
        OUTSIDE.run("ip address add 10.0.0.254/24 dev switch")
        self.start_members(f"backend: {engine}", *SHORT_LOG)
        first = self.hosts["a"]
        self.assertEqual((first.root / "var/lib/varve/default/member/snap/lsm").is_dir(), engine == "lsm")
        previous = self.running_build(first)
        ledger = Ledger(list(ADDRESSES.values()), Path(f"{first.root}{TLS}"))
        self.addCleanup(ledger.stop)
        ledger.wait_for_writes(WRITES_FOR_A_SNAPSHOT)

        for install in (self.install_current, self.install_previous):
            for name, host in self.hosts.items():
                install(host)
                self.assertEqual(self.running_build(host) == previous, install == self.install_previous)
                self.check(ledger)
                if name == "a":
                    # These two members now run different releases.
                    self.send_snapshot(ledger, "a", "b")
                    self.send_snapshot(ledger, "b", "a")
            # The other release must then open files that this one has rewritten.
            newest = max(version.revision for version in ledger.acknowledged.copy().values())
            first.run(f"{CTL} compaction {newest} --physical; {CTL} defrag")
            self.check(ledger)

        ledger.stop()
        self.assertEqual(ledger.check(), [])
        # The checker must notice a lost write.
        ledger.call(ADDRESSES["a"], "kv/deleterange", key=encode(min(ledger.acknowledged)))
        self.assertEqual(len(ledger.check()), len(ADDRESSES))
        for host in self.hosts.values():
            host.run("systemctl stop varve; varveutl verify /var/lib/varve/default")

    def test_btree(self) -> None:
        self.upgrade_and_roll_back("btree")

    def test_lsm(self) -> None:
        self.upgrade_and_roll_back("lsm")
