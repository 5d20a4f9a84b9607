"""From Debian's etcd package to Varve, and back."""

import json
import unittest

from host import Host

SWITCH = "/usr/lib/varve/varve-switch"
SECTION = ("installing.md", "Replacing Debian's etcd service")
RETURN = ("installing.md", "Returning to Debian's etcd service")
SECOND_MEMBER = """
    install -d -o etcd /srv/events
    systemd-run --unit events --uid etcd --service-type notify etcd --data-dir /srv/events \
        --listen-{client-urls=http://127.0.0.1:2579,peer-urls=http://127.0.0.1:2580} \
        --advertise-client-urls http://127.0.0.1:2579"""
SKIPPED = "[Unit]\nConditionPathExists=/missing"
PROMETHEUS = {
    "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
    "rule_files": ["/usr/share/doc/varve/monitoring/alerts.yml"],
    "scrape_configs": [{"job_name": "varve", "static_configs": [{"targets": ["127.0.0.1:2379"]}]}],
}


class Migration(unittest.TestCase):
    def setUp(self) -> None:
        self.host = Host(self)
        self.host.install()
        self.host.run("dpkg -i /opt/etcd/etcd-server_*.deb; varvectl put key 0")
        self.writes = 0

    def assert_served_by(self, program: str) -> None:
        """Only this program runs, and it has the previous write."""
        self.assertEqual(self.host.run("ps -o user=,comm= -C etcd,varve | xargs"), f"{program} {program}")
        self.assertEqual(self.host.get("key"), str(self.writes))
        self.writes += 1
        self.host.run(f"varvectl put key {self.writes}")

    def migrate(self) -> None:
        self.host.follow(*SECTION)
        self.assert_served_by("varve")

    def roll_back(self) -> None:
        self.host.follow(*RETURN)
        self.assert_served_by("etcd")

    def fail_and_undo(self, command: str) -> None:
        drop_ins = "grep -r '' /etc/systemd/system/*.service.d | sort"
        before = self.host.run(drop_ins)
        self.host.fails(f"{SWITCH} {command}", "was undone")
        self.assertEqual(self.host.run(drop_ins), before)

    def assert_saved(self, name: str, line: str) -> None:
        """The output in `log` names a copy of the file, which has this line."""
        self.host.run(f"sed -n 's|^note: saved the previous .*/{name} as ||p' log | xargs grep -x '{line}'")

    def purge_etcd_and_reboot(self) -> None:
        self.host.run("dpkg --purge etcd-server")
        self.assert_served_by("varve")
        self.host.reboot()
        self.host.wait("systemctl is-active etcd")
        self.assert_served_by("varve")

    def test_with_dependent_units_and_an_alarm(self) -> None:
        host = self.host
        for kind in ("Wants", "Requires", "BindsTo"):
            unit = ["[Unit]", f"{kind}=etcd.service", "After=etcd.service", "[Service]", "ExecStart=sleep infinity"]
            host.append(f"/etc/systemd/system/{kind}.service", *unit, "ExecStartPre=varvectl get key")
        host.append("/etc/default/etcd", 'DAEMON_ARGS="--quota-backend-bytes 2000000"')
        host.append("/etc/systemd/system/linked.service", "[Service]", "ExecStart=true")
        host.run("systemctl add-wants linked.service etcd.service")
        host.run("systemctl daemon-reload; systemctl start Wants Requires BindsTo")
        self.assertIn("Preflight passed", host.follow("preflight.md", "Preflight checks", 1))
        for step in (self.migrate, self.roll_back, self.migrate):
            before = host.show("Wants Requires", "MainPID")
            step()
            self.assertEqual(host.show("Wants Requires", "MainPID"), before)
            host.wait("systemctl is-active BindsTo")
            self.assertIn("etcd.service", host.show("linked", "Wants"))
        before = host.show("Requires BindsTo", "MainPID")
        host.recover()
        self.assertEqual(host.show("Requires BindsTo", "MainPID"), before)
        for kind in ("Wants", "Requires"):
            host.run(f"systemctl stop varve; systemctl restart {kind}")
            self.assert_served_by("varve")
        self.assertIn("already", host.run(f"{SWITCH} from-etcd"))
        host.run("systemctl start varve-backup; test -d /var/lib/varve/default/member")
        self.raise_and_clear_an_alarm()

        before = host.show("varve Requires", "MainPID")
        host.run("dpkg -i /opt/etcd/etcd-server_*.deb; dpkg --remove etcd-server")
        self.assertEqual(host.show("varve Requires", "MainPID"), before)
        self.purge_etcd_and_reboot()
        host.fails(f"{SWITCH} to-etcd", "etcd-server is not installed")
        host.run("dpkg -i /opt/etcd/etcd-server_*.deb")
        self.roll_back()
        host.reboot()
        host.wait("systemctl is-active etcd")
        self.assert_served_by("etcd")

    def raise_and_clear_an_alarm(self) -> None:
        host = self.host
        host.append("/srv/prometheus.yml", json.dumps(PROMETHEUS))
        host.run("systemd-run --unit prometheus --working-directory /srv /opt/prometheus/prometheus")
        host.wait("printf %0500000d 0 | varvectl put large 2>&1 | grep 'database space exceeded'")
        host.wait("""curl -fsS localhost:9090/api/v1/query -d 'query=ALERTS{alertstate="firing"}' | grep VarveAlarm""")
        host.append("/etc/default/varve", "DAEMON_ARGS=")
        host.run("systemctl stop prometheus; systemctl restart varve; varvectl alarm disarm; systemctl start Requires")

    def test_the_old_drop_in_keeps_working_and_can_be_replaced(self) -> None:
        host = self.host
        host.run("""
            systemctl disable --now etcd
            cp /usr/share/doc/varve/for-etcd.conf /etc/systemd/system/varve.service.d
            echo Nice=3 >> /etc/systemd/system/varve.service.d/for-etcd.conf
            systemctl daemon-reload; systemctl enable --now varve""")
        self.assertIn(f"{SWITCH} from-etcd", host.install())
        host.run("chmod 750 /var/lib/etcd/default")
        host.recover()
        owners = host.run("cd /var/lib/etcd/default; stat -c %U:%a . member/snap")
        self.assertEqual(owners.split(), ["etcd:750", "etcd:700"])
        # The member cannot start in its new directory, so the switch is undone.
        host.drop_in("varve", "read-only", "[Service]\nReadOnlyPaths=-/var/lib/varve/default")
        host.run("systemctl mask etcd")
        self.fail_and_undo("from-etcd")
        self.assertEqual(host.show("etcd", "LoadState"), "masked")
        self.assertEqual(host.run("ps -o user=,comm= -C etcd,varve | xargs"), "etcd varve")
        host.fails(f"chown() {{ return 1; }}; export -f chown; {SWITCH} from-etcd", "incomplete")
        host.append("/etc/systemd/system/varve.service.d/for-etcd.conf", "LimitNOFILE=7777")
        host.fails(f"{SWITCH} from-etcd &> log || {{ cat log; false; }}", "was undone")
        self.assert_saved("for-etcd.conf", "LimitNOFILE=7777")
        host.run("rm /etc/systemd/system/varve.service.d/read-only.conf")
        host.fails(f"mount --bind /var/lib/etcd{{,}}; {SWITCH} from-etcd", "mask etcd varve;")
        # etcd does not start, so the member returns to the drop-in and its own settings, and stays on its volume.
        host.append("/etc/default/etcd", "DAEMON_ARGS=--auto-rejoin")
        host.drop_in("etcd", "skipped", SKIPPED)
        host.fails(f"cp /etc/default/etcd before; {SWITCH} to-etcd", "was undone")
        host.run("cmp before /etc/default/etcd; rm /etc/systemd/system/etcd.service.d/skipped.conf")
        self.assertEqual(host.run("ps -o user=,comm= -C etcd,varve | xargs; ls /var/lib/varve"), "etcd varve")
        host.run("umount -l /var/lib/etcd; systemctl restart varve")
        self.assertEqual(host.get("key"), "0")
        self.migrate()
        self.assertEqual(host.show("varve", "Nice"), "3")
        self.purge_etcd_and_reboot()

    def test_a_configuration_file_with_keys_and_a_separate_wal(self) -> None:
        host = self.host
        host.run("""
            systemctl stop etcd; mv /var/lib/etcd/default/member /var/lib/etcd; mv /var/lib/etcd/member/wal '/srv/my wal'
            varveutl certs create /etc/etcd/tls --member a=127.0.0.1
            groupadd keys; usermod -aG keys etcd; chmod 755 /etc/etcd
            cd /etc/etcd/tls; chown etcd . a.crt ca.key; chgrp keys a.key; chmod 640 a.key""")
        host.append("/etc/default/etcd", 'ETCD_CONFIG_FILE="/etc/etcd/etcd.yml"')
        host.append(
            "/etc/etcd/etcd.yml",
            "name: box",
            "data-dir: /var/lib/etcd",
            "wal-dir: /srv/my wal",
            "listen-client-urls: http://127.0.0.1:2379,https://127.0.0.1:2479",
            "client-transport-security: {cert-file: /etc/etcd/tls/a.crt, key-file: /etc/etcd/tls/a.key}",
        )
        host.drop_in("etcd", "limits", "[Service]\nRestart=always")
        host.run("systemctl start etcd; cp /etc/etcd/etcd.yml .")
        host.use_uutils()
        self.assertIn("Preflight passed", host.follow("preflight.md", "Preflight checks"))
        host.fails(f'mv() {{ [ "$1" != -vT ] && command mv "$@"; }}; export -f mv; {SWITCH} from-etcd', "incomplete")
        # The paths that the switch has written into the file do not prevent the undo.
        host.fails(f"chown() {{ return 1; }}; export -f chown; {SWITCH} from-etcd", "incomplete")
        host.drop_in("varve", "read-only", "[Service]\nReadOnlyPaths=/var/lib/varve/member")
        host.append("/etc/etcd/etcd.yml", "# edited")
        host.fails(f"{SWITCH} from-etcd &> log || {{ cat log; false; }}", "was undone")
        self.assert_saved("etcd.yml", "# edited")
        self.assert_served_by("etcd")
        host.run("cmp etcd.yml /etc/etcd/etcd.yml")
        host.run("rm /etc/systemd/system/varve.service.d/read-only.conf")
        for step, unit in [(self.migrate, "varve"), (self.roll_back, "etcd"), (self.migrate, "varve")]:
            step()
            self.assertEqual(host.show(unit, "Restart"), "always")
            host.run(f"sudo -u {unit} test -r /etc/etcd/tls/ca.key; grep etcd.yml /etc/default/{unit}")
        self.purge_etcd_and_reboot()

    def test_an_unsafe_switch_leaves_the_member_running(self) -> None:
        host = self.host
        host.fails("systemctl start varve", "failed")
        self.assertEqual(host.show("varve", "ActiveState"), "failed", "Varve must not wait for etcd's port")
        host.fails(f"{SWITCH} to-etcd", "etcd.service is already running")
        # etcd exits if its periodic purge runs while one of these cases hides its directory.
        host.append("/etc/default/etcd", "ETCD_MAX_SNAPSHOTS=0", "ETCD_MAX_WALS=0")
        host.run("systemctl restart etcd")
        before = host.show("etcd", "MainPID")
        drop_ins, reset = "/etc/systemd/system/etcd.service.d", ": > /etc/default/etcd"
        fstab, no_fstab = "mkdir -p /blank; echo > /etc/fstab", ": > /etc/fstab"
        for setup, cause, undo in [
            ("mkdir -p /var/lib/varve/default/member", "both", "rm -r /var/lib/varve/default"),
            ("mount --bind /var/lib/etcd{,}", "different volumes", "umount /var/lib/etcd"),
            ("mount --bind /var/lib/etcd/default{,}", "mount point", "umount /var/lib/etcd/default"),
            (
                "mount --mkdir -t tmpfs empty /var/lib/varve/default",
                "/var/lib/varve/default is a mount point",
                "umount /var/lib/varve/default; rmdir /var/lib/varve/default",
            ),
            (f"{fstab} /blank /var/lib/varve none bind", "/var/lib/varve is not mounted", no_fstab),
            (f"{fstab} /blank /var/lib/varve/default none bind,noauto", "varve/default is not mounted", no_fstab),
            # A retired volume must not hide the live data.
            (
                f"cp -a /var/lib/etcd /stale; {fstab} /stale /var/lib/etcd none bind,noauto",
                "/var/lib/etcd is not mounted",
                f"if mountpoint /var/lib/etcd; then false; fi; {no_fstab}",
            ),
            ("mount --bind /stale /var/lib/etcd", "uses another database", "umount /var/lib/etcd"),
            ("mount --bind /var/lib/{etcd,varve}", "are the same directory", "umount /var/lib/varve"),
            (
                f"{fstab} /blank /my-disk nosuchfs; ln -s /my-disk /w; echo ETCD_WAL_DIR=/w/wal > /etc/default/etcd",
                "/my-disk is not mounted",
                f"{reset}; {no_fstab}",
            ),
            ("systemctl set-property etcd TasksMax=777", "set-property", "rm -r /etc/systemd/system.control"),
            ("mount -t tmpfs empty /var/lib/etcd", "found no data", "umount /var/lib/etcd"),
            (f"mkdir {drop_ins}; echo ExecStart= > {drop_ins}/a.conf", "a.conf", f"rm -r {drop_ins}"),
            ("ln -s /var/lib/etcd /srv; echo ETCD_DATA_DIR=/srv/etcd/default > /etc/default/etcd", "leads into", reset),
            ("cp -a /var/lib/etcd/default /bak; echo ETCD_DATA_DIR=/bak > /etc/default/etcd", "member uses", reset),
            ("echo ETCD_WAL_DIR=/bak/member/wal > /etc/default/etcd", "uses another one, opened in", reset),
            ("echo ETCD_WAL_DIR=/srv/unmounted > /etc/default/etcd", "found no WAL", reset),
            (
                "mv /var/lib/etcd /a; ln -s /a /var/lib/etcd; echo ETCD_DATA_DIR=/a/default > /etc/default/etcd",
                "Write it as /var/lib/etcd/default",
                f"rm /var/lib/etcd; mv /a /var/lib/etcd; {reset}",
            ),
            ("mv /var/lib/{etcd,varve}/default", "found no data", "mv /var/lib/{varve,etcd}/default"),
            ("echo ETCD_KEY_FILE=/var/tmp/key > /etc/default/etcd", "cannot access", reset),
            ("mkdir -p /var/lib/etcd/events/member/snap", "events is not this member's", "rm -r /var/lib/etcd/events"),
            ("install -D /dev/null /var/lib/etcd/b/0.wal", "etcd/b is not this member's", "rm -r /var/lib/etcd/b"),
            (
                "install -d -o etcd /c/events/member/snap; ln -s /c/events /var/lib/etcd",
                "/var/lib/etcd/events is not this member's",
                "rm /var/lib/etcd/events",
            ),
            ("echo ETCD_LOG_OUTPUTS=/c > /etc/default/etcd", "/c/events is not this member's", reset),
            (
                """install -d -o etcd /b{,/tls,/events/member/snap}; ln -s /b/tls /tls
                echo ETCD_KEY_FILE=/tls/key > /etc/default/etcd""",
                "/b/events is not this member's",
                reset,
            ),
            (
                """printf '%s\\n' '#!/bin/sh' '[ "$1" != -L ] && exec /usr/bin/find "$@"' > /usr/local/bin/find
                chmod +x /usr/local/bin/find""",
                "failed to search /var/lib/etcd",
                "rm /usr/local/bin/find",
            ),
            ("echo ETCD_CLIENT_CERT_AUTH=true > /etc/default/etcd", "would have no effect", reset),
            (SECOND_MEMBER, "another member", "systemctl stop events"),
        ]:
            host.run(setup)
            host.fails(f"{SWITCH} from-etcd", cause)
            host.run(undo)
            self.assertEqual(host.show("etcd", "MainPID"), before, setup)
        self.migrate()
        before = host.show("varve", "MainPID")
        for line, cause in [
            ("ETCD_AUDIT_LOG=/var/log/varve/audit.log", "does not support --audit-log."),
            ("ETCD_ROOT_PASSWORD=secret", "does not support ETCD_ROOT_PASSWORD"),
            # This etcd would ignore the variable.
            ("ETCD_MAX_LEARNERS=2", "does not accept --max-learners=2"),
            ("ETCD_FORCE_NEW_CLUSTER=true", "would remove all other members"),
            # Neither service would start with it.
            ("DAEMON_ARGS=--name=box", "ETCD_NAME"),
        ]:
            host.append("/etc/default/varve", line)
            host.fails(f"{SWITCH} to-etcd", cause)
            host.run(": > /etc/default/varve")
        self.assertEqual(host.show("varve", "MainPID"), before)
        host.run("systemctl stop varve; varve convert --to lsm /var/lib/varve/default; systemctl start varve")
        host.fails(f"{SWITCH} to-etcd", "varve convert --to btree /var/lib/varve/default")
        self.assert_served_by("varve")
        host.run("dpkg --purge varve")
        host.install()
        host.fails(f"{SWITCH} to-etcd", "is the package's template")

    def test_data_elsewhere_stays_there_and_a_failed_start_is_undone(self) -> None:
        host = self.host
        host.run("""
            systemctl stop etcd; mv /var/lib/etcd/default /usr/local/data
            echo ETCD_DATA_DIR=/usr/local/data > /etc/default/etcd; systemctl start etcd""")
        host.fails(f"{SWITCH} from-etcd", "Read-only file system")
        self.assert_served_by("etcd")

        host.run("""
            systemctl stop etcd; install -d -o etcd /data{,/var,/var/lib}; mv /usr/local/data /data/var/lib/etcd
            echo 'ETCD_DATA_DIR="/data/var/lib/etcd"' > /etc/default/etcd""")
        self.migrate()
        host.drop_in("varve", "override", "[Unit]\nRequiresMountsFor=/data")
        host.run("varvectl snapshot save backup.db; varvectl put key later")
        host.recover("--use backup.db")
        self.assert_served_by("varve")
        # The undo leaves alone what the switch has not moved.
        host.run("mount -t tmpfs volume /var/lib/etcd; mkdir /var/lib/etcd/lost+found")
        host.drop_in("etcd", "own", f"{SKIPPED}\n[Service]\nNice=1")
        self.fail_and_undo("to-etcd")
        self.assert_served_by("varve")
        host.run("rmdir /var/lib/etcd/lost+found; umount -l /var/lib/etcd")
        host.drop_in("varve", "from-etcd-own", "[Service]\nNice=2")
        host.run(f"{SWITCH} to-etcd > log")
        self.assert_served_by("etcd")
        self.assert_saved("own.conf", "Nice=1")
        self.assertIn("/data", host.show("etcd", "RequiresMountsFor"))
        self.assertGreater(json.loads(host.run("varvectl get key -w json"))["header"]["revision"], 10**12)

        # The start job succeeds, but the service is skipped, or serves a copy.
        host.run("cp -a /data/var/lib/etcd /copy; chown -R varve: /copy")
        for text in (SKIPPED, "[Service]\nBindPaths=/copy:/data/var/lib/etcd"):
            host.drop_in("varve", "unproven", text)
            self.fail_and_undo("from-etcd")
            self.assert_served_by("etcd")
            host.run("rm /etc/systemd/system/varve.service.d/unproven.conf")

        # A failed dependency leaves Result=success, as a canceled start does. Only the failure is undone.
        host.append("/etc/fstab", "/missing /broken nosuchfs noauto")
        host.drop_in("varve", "broken", "[Unit]\nRequiresMountsFor=/broken /var/lib/etcd")
        self.fail_and_undo("from-etcd")
        self.assert_served_by("etcd")
        host.run("rm /etc/systemd/system/varve.service.d/broken.conf")
        cancel = ["[Service]", "Type=oneshot", "ExecStart=systemctl stop --no-block varve"]
        host.append("/etc/systemd/system/cancel.service", *cancel)
        host.drop_in("varve", "cancel", "[Unit]\nWants=cancel.service\nAfter=cancel.service")
        host.fails(f"{SWITCH} from-etcd", "Fix the cause and start it")

    def test_the_advice_for_a_volume_leads_to_a_switch(self) -> None:
        host = self.host
        host.run("systemctl stop etcd; cp -a /var/lib/etcd /volume; mount --bind /volume /var/lib/etcd")
        host.run("systemctl start etcd")
        self.assert_served_by("etcd")
        stop = "systemctl mask etcd; systemctl stop --job-mode=ignore-dependencies etcd"
        host.fails(f"{SWITCH} from-etcd", stop)
        host.run(f"{stop}; umount /var/lib/etcd; mount --bind /volume /var/lib/varve")
        host.append("/etc/default/etcd", "ETCD_DATA_DIR=/var/lib/etcd/default", "ETCD_DATA_DIR=/var/lib/varve/default")
        # The volume has hidden the directory of etcd's first start.
        host.fails(f"{SWITCH} from-etcd", "Move it out of /var/lib/etcd")
        host.run("mv /var/lib/etcd/default /srv; systemctl unmask etcd; systemctl start etcd")
        # The undo must not point etcd's settings away from the volume.
        host.drop_in("varve", "read-only", "[Service]\nReadOnlyPaths=/var/lib/varve/default")
        host.fails(f"cp /etc/default/etcd before; {SWITCH} from-etcd", "was undone")
        self.assert_served_by("etcd")
        self.assertEqual(host.show("etcd", "UnitFileState"), "enabled")
        host.run("cmp before /etc/default/etcd; rm /etc/systemd/system/varve.service.d/read-only.conf")
        self.migrate()

        # A volume deeper in the data directory cannot be mounted at its new path before the directory has moved.
        wal = "/var/lib/varve/default/member/wal"
        host.run(f"""
            systemctl stop varve; umount /var/lib/varve; mv /volume/default /var/lib/varve
            mv {wal} /volume; mkdir /wal; mount --mkdir --bind /volume/wal {wal}; systemctl start varve""")
        host.fails(f"{SWITCH} to-etcd", "Replace the empty directory with a link")
        self.assert_served_by("varve")
        host.run(stop.replace("etcd", "varve"))
        host.run(f"umount {wal}; mount --bind /volume/wal /wal; rmdir {wal}; ln -s /wal {wal}")
        self.roll_back()
        self.migrate()

    def test_the_advice_after_set_property_and_after_a_purge(self) -> None:
        host = self.host
        # Debian's newer packages have no such file.
        host.run("rm /etc/default/etcd; systemctl set-property etcd TasksMax=777")
        host.run(host.attempt(f"{SWITCH} from-etcd")[1].partition("Run: ")[2])
        self.migrate()
        self.assertEqual(host.show("varve", "TasksMax"), "777")
        host.run("cp /etc/default/varve settings; dpkg --purge varve")
        self.assertIn("masked varve.service", host.install())
        host.fails("systemctl start etcd", "masked")
        host.run("cp settings /etc/default/varve; echo '# Restored' >> /etc/default/varve")
        self.roll_back()

    def test_a_member_that_was_never_etcd_has_its_settings_translated(self) -> None:
        host = self.host
        host.run("""
            systemctl mask --now etcd; rm -r /var/lib/etcd /etc/default/etcd
            varveutl certs create /etc/varve/tls --member box=127.0.0.1 --client root; chown -R varve /etc/varve""")
        host.append("/etc/default/varve", "ETCD_CONFIG_FILE=/etc/varve/varve.yml", "AWS_SECRET_ACCESS_KEY=secret")
        shorthands = ["certs-dir: /etc/varve/tls", "advertise-host: 127.0.0.1", "quota-backend-bytes: 1GiB"]
        host.append("/etc/varve/varve.yml", "data-dir: /var/lib/varve/default", "auto-rejoin: true", *shorthands)
        host.use_uutils()
        host.run("systemctl enable --now varve")
        host.fails(f"{SWITCH} to-etcd", "cannot start in a cluster at version 3.7")

        host.append("/etc/default/varve", "ETCD_COMPAT_VERSION=3.4")
        ctl = "varvectl --certs-dir /etc/varve/tls --endpoints 127.0.0.1:2379"
        host.run(f"systemctl stop varve; rm -r /var/lib/varve/default; systemctl start varve; {ctl} put key a")
        host.append("/etc/varve/varve.yml", "join: https://127.0.0.1:2379")
        host.append("/etc/varve/varve.yml", "client-transport-security: {allowed-cn: [root]}")
        host.fails(f"{SWITCH} to-etcd", "cannot enforce client-cert-allowed-cn=root")
        host.run("sed -i '$d' /etc/varve/varve.yml")

        host.drop_in("etcd", "skipped", SKIPPED)
        self.fail_and_undo("to-etcd")
        host.run(f"{ctl} put key b; rm /etc/systemd/system/etcd.service.d/skipped.conf")
        self.assertIn("no equivalent of --compat-version, --auto-rejoin", host.follow(*RETURN))
        self.assertEqual(host.run("ps -o user=,comm= -C etcd,varve | xargs"), "etcd etcd")
        self.assertEqual(host.run(f"{ctl} get key --print-value-only"), "b")
        for port, credentials in [(2379, ""), (2380, "--cert root.crt --key root.key")]:
            host.fails(f"cd /etc/varve/tls; curl -sSk {credentials} https://127.0.0.1:{port}/version", "curl: (")
        self.assertNotIn("secret", host.run("cat /etc/default/etcd"))
        host.fails(f"{SWITCH} to-etcd", "nothing to roll back")

    def test_an_interrupted_switch_only_rolls_forward(self) -> None:
        host = self.host
        host.use_uutils()
        forward, back = ("from-etcd", "etcd", self.migrate), ("to-etcd", "varve", self.roll_back)
        for (command, source, resume), opposite in [(forward, back), (back, forward)]:
            host.fails(f"chown() {{ return 1; }}; export -f chown; {SWITCH} {command}", "incomplete")
            host.reboot()
            for unit in ("etcd", "varve"):
                host.fails(f"systemctl start {unit}", "masked")
            host.fails(f"{SWITCH} {opposite[0]}", f"Complete it first: {SWITCH} {command}")
            host.append(f"/etc/default/{source}", f"EDITED={source}")
            host.run(f"touch /var/lib/{source}/{source}")
            resume()
            host.run(f"grep EDITED={source} /etc/default/{opposite[1]}; ls /var/lib/{opposite[1]}/{source}")

        # Only the start is left, so the new service's settings count.
        broken = 'cp() { [[ $1 != */etcd.service ]] && command cp "$@"; }; export -f cp'
        host.fails(f"{broken}; {SWITCH} from-etcd", "incomplete")
        host.append("/etc/default/varve", "EDITED=last")
        self.migrate()
        host.run("grep EDITED=last /etc/default/varve")
