"""One member under the packaged units."""

import json
import unittest

from guide import block
from host import Host

DATA = "/var/lib/varve/default"
SETTINGS = "/etc/default/varve"


class Service(unittest.TestCase):
    def setUp(self) -> None:
        self.host = Host(self)

    def serve_back_up_and_restore(self) -> None:
        host = self.host
        for engine in ("btree", "lsm"):
            host.append(SETTINGS, f"ETCD_BACKEND={engine}", f"ETCD_DATA_DIR={DATA}")
            host.run("systemctl stop varve; rm -rf /var/lib/varve/*; systemctl start varve")
            # After a restart, the value comes from the engine's memory map.
            host.run(f"varvectl put key {engine}; systemctl restart varve")
            self.assertEqual(host.get("key"), engine)
            host.follow("backup.md", "Schedule snapshots")
            self.assertEqual(host.show("varve-backup.timer", "ActiveState"), "active")
            host.run("varvectl put key later; mv /var/lib/varve-backup/*.db backup.db")
            host.recover("--use backup.db")
            self.assertEqual(host.get("key"), engine)
            host.run(f"ls {DATA}/member/snap/{'db' if engine == 'btree' else 'lsm'}")
        host.reboot()
        host.wait("systemctl is-active varve")
        self.assertEqual(host.get("key"), "lsm")

    def test_deb(self) -> None:
        host = self.host
        host.follow("installing.md", "Debian and Ubuntu")
        self.serve_back_up_and_restore()
        # A failed restore must not start an empty cluster.
        for heading in ("Restore a snapshot", "Restore a cluster"):
            restore = block("backup.md", heading, 1).replace("backup.db", "missing.db")
            host.run(f"set +e; varve() {{ touch started; }}\n{restore}wait; test ! -e started")
        host.run("ls /usr/share/bash-completion/completions/{varve{,ctl,utl,-bench},etcd-dump-{db,snap,wal}}.bash")
        before = host.show("varve", "MainPID")
        self.assertNotIn("warning", host.install())
        self.assertNotIn(host.show("varve", "MainPID"), [before, "0"])
        host.run(f"dpkg --purge varve; test -d {DATA}/member; ! pgrep -x varve")

    def test_an_upgrade_does_not_restart_a_member_into_a_refusal(self) -> None:
        host = self.host
        host.install()
        host.run(f"systemctl start varve; varvectl put key 1; cp {SETTINGS} settings")
        before = host.show("varve", "MainPID")
        for line, cause in [
            ("ETCD_CLIENT_CERT_AUTH=true", "ETCD_CLIENT_CERT_AUTH would have no effect"),
            ('DAEMON_ARGS="--peer-auto-tls"', "--peer-auto-tls would have no effect"),
        ]:
            host.append(SETTINGS, line)
            output = host.install()
            self.assertIn(cause, output)
            self.assertIn("varve was not restarted", output)
            self.assertEqual(host.show("varve", "MainPID"), before)
            self.assertEqual(host.get("key"), "1")
            host.run(f"cp settings {SETTINGS}")
        self.assertIn("Preflight passed", host.follow("upgrades.md", "Settings that a new release rejects"))
        self.assertNotIn(host.show("varve", "MainPID"), [before, "0"])

    def test_tarball(self) -> None:
        self.host.follow("installing.md", "Other Linux distributions")
        self.serve_back_up_and_restore()

    def test_recoveries_raise_the_revision_and_change_no_setting(self) -> None:
        host = self.host
        host.install()
        host.append(SETTINGS, 'DAEMON_ARGS="--initial-cluster-token=first --wal-dir /srv/log/wal"')
        host.run(f"install -d -o varve /srv/log; systemctl start varve; cp {SETTINGS} settings")
        host.run("varvectl put key a; varvectl snapshot save a.db; varvectl put key lost")
        revisions = [3]

        def recover(arguments: str) -> None:
            host.recover(arguments)
            self.assertEqual(host.get("key"), "a")
            revision = json.loads(host.run("varvectl put other 1 -w json"))["header"]["revision"]
            self.assertGreater(revision, revisions[-1] + 1)
            # Lua prints only 14 digits.
            self.assertLess(revision, 10**14)
            revisions.append(revision)
            self.assertEqual(host.run(f"find {DATA}/ /srv/log ! -user varve"), "")

        host.fails("varve recover", "add --service")
        host.fails("varve recover --service --use a.db", "this member is running")
        recover("--use a.db")
        # A recreated member does not know which revisions clients have seen, and neither does a lost one.
        host.run(f"systemctl stop varve; rm -r {DATA} /srv/log/wal; systemctl start varve")
        recover("--use a.db")
        host.run("systemctl stop varve; rm -r /var/lib/varve /srv/log/wal")
        host.fails("varve recover --service missing.db", "missing.db")
        recover("a.db")
        host.run(f"cmp settings {SETTINGS}")

        # A link leads to an unmounted volume, and a link on that volume to another one.
        host.run(f"systemctl stop varve; mv {DATA} /second; mkdir /first; ln -s /mnt/b /first/link")
        host.run(f"ln -s /mnt/a/link {DATA}; install -d -o varve /mnt/a/link /mnt/b")
        host.append("/etc/fstab", "/first /mnt/a none bind", "/second /mnt/b none bind,noauto")
        for volume in ("/mnt/a", "/mnt/b"):
            host.fails("varve recover --service a.db", f"{volume} is not mounted")
            host.run(f"systemctl start $(systemd-escape --path --suffix mount {volume})")
        # The flags can also be in the unit, and the WAL on a volume inside the member's directory.
        host.run(f": > {SETTINGS}; mkdir -p {DATA}/member/wal; mount --bind /srv/log/wal {DATA}/member/wal")
        start = "ExecStart=\nExecStart=/usr/bin/varve"
        host.drop_in("varve", "flags", f"[Service]\n{start} --initial-cluster-token 'b of %H'")
        recover("")
        host.run("ls /srv/log/wal/*.wal /srv/log/wal/before-recovery-2/*.wal /second/before-recovery-2/snap/db")

        # With each of these, the command would work on another directory than the service.
        host.append("/srv/varve", "#!/bin/sh", "exec /usr/bin/varve --wal-dir /wal")
        for lines, cause in [
            (f"BindPaths=/srv:{DATA}", "BindPaths="),
            (f"Environment=\n{start} --data-dir ${{STATE_DIRECTORY}}/default", "variable STATE_DIRECTORY"),
            (f"{start} --wal-dir ${{INVOCATION_ID}}", "variable INVOCATION_ID"),
            ("ExecStart=\nExecStart=/srv/varve", "a script"),
            ("WorkingDirectory=~", "WorkingDirectory=~"),
            ("EnvironmentFile=-/run/later", "does not exist yet"),
            ("Environment=ETCD_DATA_DIR=/var/tmp/data", "PrivateTmp="),
        ]:
            host.drop_in("varve", "other", f"[Service]\n{lines}")
            host.fails("varve recover --service a.db", cause)
            host.run("rm /etc/systemd/system/varve.service.d/other.conf")

    def test_a_recovery_onto_new_disks(self) -> None:
        host = self.host
        host.install()
        host.run("systemctl enable --now varve; varvectl put key a; mkdir -p /data /wal/lost+found")
        host.run("varvectl snapshot save /data/a.db; systemctl stop varve")
        host.append(SETTINGS, "ETCD_DATA_DIR=/data", "ETCD_WAL_DIR=/link")
        host.run("ln -s /wal/missing /link")
        host.append("/etc/fstab", "/missing /lost nosuchfs noauto")
        host.drop_in("varve", "lost", "[Unit]\nRequiresMountsFor=/lost")
        for cause in ("/lost is not mounted", "/data does not belong"):
            _, refusal = host.attempt("varve recover --service /data/a.db")
            self.assertIn(cause, refusal)
            host.run(f"{refusal.partition('run: ')[2]}; rm -f /etc/systemd/system/varve.service.d/lost.conf")
        host.recover("/data/a.db")
        self.assertEqual(host.get("key"), "a")
        host.run("systemctl stop varve; rm -r /wal/missing; mkdir /wal/missing")
        host.recover("--use /data")
        # The defaults would select the old directory.
        host.run("dpkg --purge varve")
        host.install()
        host.fails("systemctl is-enabled varve", "disabled")

    def test_a_repeated_or_interrupted_recovery_keeps_to_its_plan(self) -> None:
        host = self.host
        host.install()
        host.append("/etc/systemd/system/client.service", "[Unit]", "Wants=varve.service")
        host.append("/etc/systemd/system/client.service", "[Service]", "ExecStart=sleep infinity")
        host.run("systemctl start client varve; varvectl put key a; varvectl snapshot save a.db; varvectl put key bad")
        host.fails("varve recover --service", "until it is recovered: client.service")
        host.stop_for_recovery()
        apply = host.run("varve recover --service --use a.db").partition("Next command: ")[2].strip()

        # This is what an apply leaves if it is killed while it copies.
        host.run(f"mkdir -p {DATA}/tmp.recover/new; printf %s '{apply}' > {DATA}/tmp.recover/command")
        host.fails("varve recover --service", f"To finish it, run: {apply}")
        self.assertIn("systemctl enable varve", host.run(f"{apply} --start"))
        host.wait("systemctl is-active varve")
        self.assertEqual(host.get("key"), "a")

        host.stop_for_recovery()
        self.assertNotIn("systemctl start", host.run(f"{apply} --start"))
        self.assertEqual(host.show("varve", "ActiveState"), "inactive")
        host.run(f"mkdir {DATA}/tmp.recover; printf %s '{apply}0' > {DATA}/tmp.recover/command")
        host.fails(apply, "a later apply has not finished")

    def test_recommended_settings_need_no_drop_in(self) -> None:
        host = self.host
        host.install()
        host.run("""
            mount --mkdir -t tmpfs wal /wal; mkdir /wal/lost+found
            install -d -m 700 -o varve /wal /backup""")
        host.append(SETTINGS, "ETCD_WAL_DIR=/wal", "ETCD_ARCHIVE=file:///backup", "ETCD_ARCHIVE_LAG=1s")
        host.append(SETTINGS, "ETCD_MEMORY_MLOCK=true", "ETCD_AUDIT_LOG=/var/log/varve/audit.log")
        host.append(SETTINGS, "ETCD_ENABLE_PPROF=true", "ETCD_LOG_OUTPUTS=stderr,/var/log/varve/varve.log")
        host.run("systemctl start varve; varvectl put key 1; varvectl defrag")
        for path in ("metrics", "console", "debug/pprof/heap", "debug/pprof/profile?seconds=1"):
            host.run(f"curl -fsSL -o /dev/null localhost:2379/{path}")
        host.wait("grep key /var/log/varve/audit.log; grep ready /var/log/varve/varve.log")
        # A namespace cannot exceed this machine's own limit, so the database is small.
        self.assertEqual(host.show("varve", "LimitMEMLOCK"), "infinity")
        pid = host.show("varve", "MainPID")
        host.run(f"grep -E '^VmLck:\\s+[1-9]' /proc/{pid}/status")
        host.run(
            f"systemctl start varve-backup; ls /var/lib/varve-backup/*.db; ! ls /proc/{pid}/root/var/lib/varve-backup/*"
        )

        host.wait("varveutl archive verify --from file:///backup --to-revision 2")
        host.run(f"systemctl stop varve; rm -r {DATA} /wal/*.*; systemctl start varve; ls /wal/*.wal")
        self.assertEqual(host.get("key"), "1")

    def test_a_filtered_call_does_not_kill_the_member(self) -> None:
        host = self.host
        host.install()
        host.run("rm /etc/systemd/system/varve.service.d/strict.conf")
        host.drop_in("varve", "filter", "[Service]\nSystemCallFilter=~mincore")
        host.run("systemctl start varve; varvectl put key 1; systemctl restart varve")
        self.assertEqual(host.get("key"), "1")

    def test_a_late_address_and_a_late_share(self) -> None:
        host = self.host
        host.install()
        host.append(SETTINGS, "ETCD_ARCHIVE=file:///share/varve", "ETCD_ARCHIVE_LAG=1s")
        host.run("""
            install -d -o varve /share/varve; systemctl start varve; varvectl put key 1; systemctl stop varve
            mv /share /away; mkdir /share""")
        host.append(SETTINGS, "ETCD_LISTEN_METRICS_URLS=http://192.0.2.1:2381")
        # At this rate, systemd's default limit ends the retries after five.
        host.drop_in("varve", "fast", "[Service]\nRestartSec=100ms")
        host.run("systemctl start --no-block varve")
        host.wait("[ $(systemctl show varve -P NRestarts) -gt 7 ]")
        host.run("ip address add 192.0.2.1 dev lo")
        host.wait("systemctl is-active varve")
        host.run("varvectl put key 2; test ! -e /share/varve; mount --bind /away /share")
        host.wait("varveutl archive verify --from file:///share/varve --to-revision 3")

        # An empty member needs its archive.
        host.run(f"systemctl stop varve; rm -r {DATA}; umount /share; systemctl start --no-block varve")
        host.wait("[ $(journalctl -u varve | grep -c 'automatic restore from the archive failed') -gt 7 ]")
        host.run("mount --bind /away /share")
        host.wait("systemctl is-active varve")
        self.assertEqual(host.get("key"), "2")

    def test_late_keys_and_an_archive_at_a_mount_point(self) -> None:
        host = self.host
        host.install()
        host.append(SETTINGS, "ETCD_ARCHIVE=file:///share", "ETCD_ARCHIVE_LAG=1s", "ETCD_ARCHIVE_KEY_FILE=/srv/key")
        host.append(SETTINGS, "ETCD_CERTS_DIR=/srv/tls", "ETCD_ADVERTISE_HOST=localhost")
        host.run("""
            varveutl certs create /srv/tls --member box=localhost --client root; varveutl archive keygen /srv/key
            mkdir /share /srv/volume; chown -R varve /share /srv/*; mount --bind /srv/volume /share""")
        ctl = "varvectl --certs-dir /srv/tls --endpoints localhost:2379"
        host.run(f"systemctl start varve; {ctl} put key 1; umount -l /share; {ctl} put key 2")
        host.wait("journalctl -u varve | grep 'no longer mounted'")
        host.run("chown root /share; mount --bind /srv/volume /share")
        host.wait("varveutl archive verify --from file:///share --archive-key-file /srv/key --to-revision 3")
        for remove, provide in [
            ("mv /srv/tls /late", "mv /late /srv/tls"),
            ("mv /srv/key /late", "mv /late /srv/key"),
            (f"umount /share; rm -rf {DATA} /share/*", "mount --bind /srv/volume /share"),
        ]:
            host.fails(f"systemctl stop varve; {remove}; systemctl start varve", "failed")
            host.run(provide)
            host.wait("systemctl is-active varve")
            self.assertEqual(host.run(f"{ctl} get key --print-value-only"), "2")

    def test_a_crash_is_restarted_but_damage_waits_for_the_operator(self) -> None:
        host = self.host
        host.install()
        host.run("systemctl start varve; varvectl put key 1; pkill -KILL -x varve")
        host.wait("[ $(systemctl show varve -P NRestarts) = 1 ] && systemctl is-active varve")
        for damage in (f"truncate -s 10 {DATA}/member/{{snap/db,wal/*.wal}}", f"echo DAEMON_ARGS=--typo >> {SETTINGS}"):
            host.fails(f"systemctl stop varve; {damage}; systemctl start varve", "failed")
            self.assertEqual(host.show("varve", "ActiveState"), "failed")

    def test_a_backup_does_not_wait_for_the_local_member(self) -> None:
        host = self.host
        host.install()
        host.append(SETTINGS, "ETCD_INITIAL_CLUSTER=box=http://localhost:2380,absent=http://localhost:2480")
        host.run("systemctl start --no-block varve")
        host.fails("systemctl start varve-backup", "failed")
        self.assertEqual(host.show("varve-backup", "ActiveState"), "failed")

        other = "http://127.0.0.1:2579"
        host.run(f"""systemd-run --service-type=notify varve --data-dir /srv/other --listen-client-urls {other} \
            --advertise-client-urls {other} --listen-peer-urls http://127.0.0.1:2580""")
        host.append("/etc/default/varve-backup", f"ETCDCTL_ENDPOINTS=http://127.0.0.1:2379,{other}")
        host.run("systemctl start varve-backup; ls /var/lib/varve-backup/*.db")
        self.assertEqual(host.show("varve", "ActiveState"), "activating")

    def test_commands_that_root_runs_keep_the_owner(self) -> None:
        host = self.host
        host.install()
        host.append(SETTINGS, "ETCD_ARCHIVE=file:///srv/archive", "ETCD_ARCHIVE_LAG=1s")
        host.run("""
            install -d -o varve /srv/archive; systemctl start varve
            varvectl snapshot save /srv/base.db; varvectl put key 1""")
        host.wait("varveutl archive verify --from file:///srv/archive --to-revision 2")
        host.run("systemctl stop varve; cd /var/lib/varve; ln -s /srv/base.db BASE; ln -s default DIR")
        for command in [
            "varveutl restore --snapshot BASE --ignore-database --include-uncommitted --data-dir NEW DIR",
            "varve convert --to lsm default",
            "varveutl defrag --data-dir default",
            "varve convert --to btree default",
            "varveutl defrag --data-dir default",
            "varveutl migrate --data-dir NEW --target-version 3.6 --force",
            "varveutl snapshot restore BASE --data-dir a/b --wal-dir /srv/new/wal --backend lsm",
            "varveutl restore --from file:///srv/archive --data-dir archived",
            "cp -a default /srv/data; varveutl snapshot restore BASE --data-dir /srv/data.restored",
            "mv /srv/data{,.old}; varveutl snapshot restore BASE --data-dir /srv/data",
            f"""systemd-run --unit by-root --service-type=notify varve --name box --data-dir {DATA} --auto-tls \
                --listen-metrics-urls https://127.0.0.1:2381 \
                --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
                --snapshot-count 1 --archive file:///srv/archive; varvectl put key 2; systemctl stop by-root""",
        ]:
            host.run(f"cd /var/lib/varve; {command}")
            self.assertEqual(host.run("find /var/lib/varve /srv/*/ ! -user varve ! -type l"), "", command)
        self.assertIn("belong to root", host.run("varveutl snapshot restore /srv/base.db --data-dir /srv/unrelated"))
        host.run("systemctl start varve")
        self.assertEqual(host.get("key"), "2")
