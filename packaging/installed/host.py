"""A disposable Debian host with systemd as PID 1, in private namespaces."""

import os
import shlex
import signal
import subprocess
import tempfile
import unittest
from pathlib import Path

from guide import block
from shell import PACKAGED, Shell

# The outside ID of the host's root user.
ROOT_ID = 800_000
OUTSIDE = Shell()
BOOT = """
mount --rbind "$0" "$0"
cd "$0"
mount -t proc proc proc
mount -t sysfs -o ro sys sys
mount -t cgroup2 cgroup sys/fs/cgroup
mount -t tmpfs -o mode=755 run run
pivot_root . old
cd /
umount -l /old
mount --make-rshared /
exec env -i container=other /lib/systemd/systemd --unit=multi-user.target
"""
# `run` has already done the guide's build steps.
BUILT = "cargo() { :; }; packaging/release() { :; }\n"
RECOVERY = ("recovery.md", "With the packaged service")


class Host(Shell):
    def __init__(self, test: unittest.TestCase) -> None:
        self.recovery_commands = 0
        self.path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
        self.root = Path(test.enterContext(tempfile.TemporaryDirectory(dir="/tmp")))
        test.addCleanup(OUTSIDE.run, f"umount -l {self.root}")
        subprocess.run([Path(__file__).with_name("make-root"), self.root, str(ROOT_ID)], check=True)
        self.share(PACKAGED / "packages", "/root/target/packages")
        self.share(Path(os.environ["VARVE_ETCD34"]).parents[2], "/opt/etcd")
        self.share(Path(os.environ["VARVE_PROMETHEUS"]).parent, "/opt/prometheus")
        self.share(Path(os.environ["VARVE_KUBERNETES"]), "/opt/kubernetes")

        # This process keeps the user and network namespaces across reboots. It ends when its input is closed.
        holder = subprocess.Popen(["unshare", "--user", "--net", "cat"], stdin=subprocess.PIPE)
        self.holder = test.enterContext(holder).pid
        OUTSIDE.wait(f"grep -qx cat /proc/{self.holder}/comm")
        for name in ("uid_map", "gid_map"):
            Path(f"/proc/{self.holder}/{name}").write_text(f"0 {ROOT_ID} 65536")
        self.boot()
        test.addCleanup(self.power_off)

        # The shipped units fail an unlisted system call with an error, which a test could miss. Here it is fatal.
        for unit in ("varve", "varve-backup"):
            self.drop_in(unit, "strict", "[Service]\nSystemCallErrorNumber=kill")
        test.addCleanup(lambda: test.assertNotIn("/SYS", self.run("journalctl _PID=1")))

    def share(self, source: Path, target: str) -> None:
        OUTSIDE.run(f"mount --mkdir -o bind,ro {shlex.quote(str(source))} {self.root}{target}")

    def boot(self) -> None:
        cgroup = tempfile.mkdtemp(dir=os.environ["VARVE_CGROUP"])
        script = f"""
            chmod 755 {cgroup}; chown -R {ROOT_ID}:{ROOT_ID} {cgroup}; echo $$ > {cgroup}/cgroup.procs
            exec nsenter -t {self.holder} --user --net unshare --mount --pid --ipc --uts --cgroup --fork \
                sh -ec {shlex.quote(BOOT)} {self.root}"""
        self.init = subprocess.Popen(OUTSIDE.command(script), stdin=subprocess.DEVNULL, cwd="/")
        self.pid = int(OUTSIDE.wait(f"pgrep --parent {self.init.pid} --exact systemd"))
        self.wait("systemctl is-active basic.target")

    def power_off(self) -> None:
        os.kill(self.pid, signal.SIGKILL)
        self.init.wait()

    def reboot(self) -> None:
        assert "/SYS" not in self.run("journalctl _PID=1"), self.logs()
        self.power_off()
        self.boot()

    def command(self, script: str) -> list[str]:
        env = [f"PATH={self.path}", "ETCDCTL_COMMAND_TIMEOUT=30s"]
        enter = ["nsenter", "-t", str(self.pid), "-U", "-m", "-p", "-n", "-u", "-i"]
        return [*enter, "env", "-i", "-C", "/root", *env, "bash", "-ec", script]

    def use_uutils(self) -> None:
        """Later scripts get uutils' coreutils, as on Ubuntu."""
        self.path = f"/usr/lib/cargo/bin/coreutils:{self.path}"
        assert "GNU" not in self.run("cp --version")

    def logs(self) -> str:
        return self.attempt("journalctl -n 15 | cut -c 1-500")[1]

    def append(self, path: str, *lines: str) -> None:
        self.run(f"mkdir -p {Path(path).parent}; printf '%s\\n' {shlex.join(lines)} >> {path}")

    def drop_in(self, unit: str, name: str, text: str) -> None:
        self.append(f"/etc/systemd/system/{unit}.service.d/{name}.conf", text)
        self.run("systemctl daemon-reload")

    def follow(self, page: str, heading: str, index: int = 0) -> str:
        """Runs one of the guide's blocks."""
        return self.run(BUILT + block(page, heading, index))

    def stop_for_recovery(self) -> None:
        self.recovery_commands += 1
        self.follow(*RECOVERY)

    def run_with_plan(self, command: str) -> None:
        """Runs a command of the recovery runbook, and any next command that it prints."""
        while command:
            self.recovery_commands += 1
            command = self.run(command).partition("Next command: ")[2]

    def recover_stopped(self, arguments: str = "") -> None:
        self.run_with_plan(f"{block(*RECOVERY, 1).rstrip()} {arguments}")

    def join_recovered(self) -> None:
        self.run_with_plan(block(*RECOVERY, 2))

    def recover(self, arguments: str = "") -> None:
        """Follows the guide on a single member."""
        self.stop_for_recovery()
        self.recover_stopped(arguments)
        self.wait("systemctl is-active varve")

    def install(self) -> str:
        """Installs or upgrades the Debian package."""
        return self.run("dpkg -i target/packages/varve_*.deb")

    def show(self, unit: str, name: str) -> str:
        return self.run(f"systemctl show {unit} -P {name}")

    def get(self, key: str) -> str:
        return self.run(f"varvectl get --print-value-only {key}")
