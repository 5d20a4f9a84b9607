#!/usr/bin/env python3
"""Tests what packaging/release produces: packaging/test.py BIN_DIR, or `.ci/run packaging`.

Needs root, kubeadm (VARVE_KUBERNETES) and etcd 3.6 (VARVE_ETCD36). No container engine is needed: an image runs in a
chroot with the user, environment and command of its Dockerfile stage, inside a private network namespace.
"""

import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
import tomllib
import unittest
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
GUIDE = ROOT / "docs/guide/src"
SOURCE_DATE_EPOCH = 1_700_000_000
# kubeadm rejects loopback addresses. This one is assigned inside the private network namespace.
NODE_ADDRESS = "192.0.2.1"
KUBEADM_CONFIG = f"""\
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: {NODE_ADDRESS}}}
nodeRegistration: {{name: node, criSocket: "unix:///unused.sock"}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.0
"""
STATIC_LOOKUP = """\
mod nss;
fn main() {
    if std::env::args().any(|arg| arg == "disable") {
        nss::disable_nss_modules();
    }
    std::net::ToSocketAddrs::to_socket_addrs("localhost:1").unwrap();
}
"""


def run(*command: str | Path, **env: str) -> str:
    return subprocess.check_output(command, text=True, env={**os.environ, **env})


def find(pattern: str, text: str) -> str:
    match = re.search(pattern, text, re.MULTILINE)
    assert match, f"no match for {pattern} in:\n{text}"
    return match[1]


def failure(*command: str | Path, **env: str) -> str:
    result = subprocess.run(command, text=True, env={**os.environ, **env}, capture_output=True, check=False)
    assert result.returncode != 0, f"{command} succeeded"
    return result.stderr


class Container:
    """A private copy of the image that a Dockerfile stage describes."""

    def __init__(self, work: Path, target: str) -> None:
        stage = find(rf"^FROM scratch AS {target}\n((?:.+\n)+)", (ROOT / "packaging/Dockerfile").read_text())
        self.config: dict[str, str] = dict(re.findall(r"^([A-Z]+) (.*)", stage, re.MULTILINE))
        self.root = Path(tempfile.mkdtemp(dir=work), "root")
        run("cp", "-al", work / find(r"--from=build /(\S+) /", stage), self.root)
        (self.root / "proc").mkdir()
        # Unlike release binaries, the binaries under test are linked dynamically.
        self.add_libraries_of(work / "bin/varve")

    def add_libraries_of(self, program: Path | str) -> None:
        """The image has no ld.so.cache, so every library but the loader goes into a default directory."""
        for name, path in re.findall(r"(?:(\S+) => )?(/\S+) \(", run("ldd", program)):
            run("install", "-D", path, f"{self.root}/usr/lib/{name}" if name else f"{self.root}{path}")

    def command(self, arguments: Sequence[str], env: Sequence[str] = ()) -> list[str]:
        uid = self.config["USER"].split(":")[0]
        return [
            *["env", "-i", self.config.get("ENV", "PATH=/usr/bin"), *env],
            *["unshare", "--pid", "--kill-child", "--mount-proc", f"--root={self.root}"],
            *[f"--wd={self.config['WORKDIR']}", f"--setuid={uid}", f"--setgid={uid}", *arguments],
        ]

    def exec(self, *arguments: str) -> str:
        return run(*self.command(arguments))

    @contextmanager
    def serving(self, arguments: Sequence[str] = (), env: Sequence[str] = (), port: int = 2379) -> Iterator[None]:
        """Starts the container as `docker run` would, and waits until it is healthy."""
        argv = [*json.loads(self.config.get("ENTRYPOINT", "[]")), *(arguments or json.loads(self.config["CMD"]))]
        probe = ["curl", "-sf", "-m5", "--noproxy", "*", "-o", os.devnull, f"http://127.0.0.1:{port}/health"]
        log = self.root.with_name("log")
        command = self.command(argv, env)
        with log.open("w") as output, subprocess.Popen(command, stderr=output, process_group=0) as process:
            try:
                deadline = time.monotonic() + 60
                while subprocess.call(probe) != 0:
                    assert process.poll() is None and time.monotonic() < deadline, log.read_text()
                    time.sleep(0.1)
                yield
            finally:
                # unshare does not forward signals, so signal its process group.
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGTERM)


class BackupHost:
    """A host with the unpacked tarball, which runs the commands of its units as an unprivileged user."""

    def __init__(self, root: Path, tarball: Path) -> None:
        self.root, self.prefix, self.backups = root, root / "usr/local", root / "my backups"
        self.prefix.mkdir(parents=True)
        run("tar", "-C", self.prefix, "--strip-components=1", "-xf", tarball)
        self.backups.mkdir()
        self.env = {"PATH": f"{self.prefix}/bin:/usr/bin:/bin"}
        names = ["--member=a=127.0.0.1", "--client=alice", "--client=root"]
        run(self.prefix / "bin/varveutl", "certs", "create", root / "tls", *names)
        run("chown", "-R", "65534", root)
        # Every variable in the packaged file is in use, so that a misspelled one fails the test.
        settings = (self.prefix / "share/doc/varve/varve-backup.default").read_text()
        values = {
            "VARVE_BACKUP_KEEP": "2",
            "VARVE_BACKUP_DIR": str(self.backups),
            "ETCDCTL_ENDPOINTS": "127.0.0.1:12379",
            "ETCDCTL_CERTS_DIR": str(root / "tls"),
            "ETCDCTL_CERT_NAME": "root",
        }
        self.env |= {name: values[name] for name in re.findall(r"^#(\w+)=", settings, re.MULTILINE)}

    def call(self, *command: str | Path, **env: str) -> subprocess.CompletedProcess[str]:
        env = self.env | env
        return subprocess.run(command, env=env, user=65534, cwd="/", text=True, capture_output=True, check=False)

    def back_up(self, **env: str) -> subprocess.CompletedProcess[str]:
        unit = (self.prefix / "lib/systemd/system/varve-backup.service").read_text()
        return self.call(self.root / find(r"^ExecStart=/(\S+)$", unit), **env)

    def files(self) -> dict[str, bytes]:
        return {path.name: path.read_bytes() for path in self.backups.iterdir()}

    @contextmanager
    def serving(self) -> Iterator[None]:
        flags = ["--name=a", "--certs-dir=tls", "--advertise-host=127.0.0.1:12379", "--bcrypt-cost=4"]
        log = self.root / "log"
        command: list[str | Path] = [self.prefix / "bin/varve", *flags]
        with log.open("w") as output, subprocess.Popen(command, cwd=self.root, stderr=output) as process:
            try:
                deadline = time.monotonic() + 60
                while self.call("varvectl", "put", "key", "value").returncode != 0:
                    assert process.poll() is None and time.monotonic() < deadline, log.read_text()
                    time.sleep(0.1)
                yield
            finally:
                process.terminate()


class Packages(unittest.TestCase):
    work: Path

    @classmethod
    def setUpClass(cls) -> None:
        cls.work = work = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        (work / "bin").mkdir()
        manifests = [(ROOT / crate / "Cargo.toml").read_text() for crate in ("server", "tools", "dev/manual")]
        for binary in (binary for manifest in manifests for binary in tomllib.loads(manifest)["bin"]):
            run("strip", "-o", work / "bin" / binary["name"], Path(sys.argv[1], binary["name"]))
        options = find(r"^RUN packaging/release (.*)", (ROOT / "packaging/Dockerfile").read_text()).split()
        options = [f"{work}{option}" if option.startswith("/") else option for option in options]
        env = {"CARGO_TARGET_DIR": str(work), "SOURCE_DATE_EPOCH": str(SOURCE_DATE_EPOCH)}
        run(ROOT / "packaging/release", "--binaries", work / "bin", *options, **env)

    def test_default_image_serves_as_non_root(self) -> None:
        last_stage = re.findall(r"^FROM .* AS (\w+)", (ROOT / "packaging/Dockerfile").read_text(), re.MULTILINE)[-1]
        container = Container(self.work, last_stage)
        with container.serving():
            container.exec(*json.loads(find(r"CMD (.*)", container.config["HEALTHCHECK"])))
        self.assertEqual((container.root / "var/lib/varve/default.etcd").stat().st_uid, 65532)

    def test_etcd_image_is_configured_by_variables_and_has_the_tools(self) -> None:
        container = Container(self.work, "etcd")
        urls = ["ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379", "ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:2379"]
        with container.serving(env=urls):
            container.exec("etcdctl", "put", "key", "value")
            container.exec("/usr/local/bin/etcdctl", "snapshot", "save", "saved.db")
        container.exec("/usr/local/bin/etcdutl", "snapshot", "restore", "saved.db", "--data-dir=/var/etcd/restored")
        with container.serving(env=["ETCD_DATA_DIR=/var/etcd/restored"]):
            self.assertEqual(container.exec("etcdctl", "get", "key"), "key\nvalue\n")

    def test_etcd_image_runs_a_compose_command_on_a_root_owned_volume(self) -> None:
        container = Container(self.work, "etcd")
        (container.root / "etcd").mkdir(mode=0o700)
        urls = ["-advertise-client-urls=http://127.0.0.1:2379", "-listen-client-urls", "http://0.0.0.0:2379"]
        with container.serving(["etcd", *urls, "--data-dir", "/etcd"]):
            self.assertEqual(container.exec("etcdctl", "put", "key", "value"), "OK\n")

    def test_kubeadm_recipe_migrates_a_member_and_rolls_back(self) -> None:
        guide = (GUIDE / "kubernetes.md").read_text()
        target, image = find(r"^docker build .*--target (\w+ -t \S+)", guide).split(" -t ")
        container = Container(self.work, target)
        (container.root / "kubeadm.yaml").write_text(KUBEADM_CONFIG)
        kubeadm = Path(os.environ["VARVE_KUBERNETES"], "kubeadm")
        certificates = [("certs", f"etcd-{name}") for name in ("ca", "server", "peer", "healthcheck-client")]
        for phase in [*certificates, ("etcd", "local")]:
            run(kubeadm, "--rootfs", container.root, "init", "phase", *phase, "--config=/kubeadm.yaml")
        manifest = container.root / "etc/kubernetes/manifests/etcd.yaml"
        run("sed", "-i", find(r"^sed -i '(.*)' /etc/kubernetes/manifests/etcd.yaml", guide), manifest)
        self.assertEqual(find(r"image: (.*)", manifest.read_text()), image)

        program, *flags = re.findall(r"- (.*)", find(r"command:\n((?: +- .*\n)+)", manifest.read_text()))
        shutil.copy(os.environ["VARVE_ETCD36"], container.root / "real-etcd")
        container.add_libraries_of(os.environ["VARVE_ETCD36"])
        pki = "/etc/kubernetes/pki/etcd"
        client = ["etcdctl", "--endpoints=https://127.0.0.1:2379", f"--cacert={pki}/ca.crt"]
        client += [f"--cert={pki}/healthcheck-client.crt", f"--key={pki}/healthcheck-client.key"]
        expected = ""
        for step, server in enumerate(["/real-etcd", program, "/real-etcd"]):
            with container.serving([server, *flags], port=2381):
                container.exec(*client, "put", f"key{step}", server)
                expected += f"key{step}\n{server}\n"
                self.assertEqual(container.exec(*client, "get", "--prefix", "key"), expected)
                for probe in re.findall(r"path: (/livez|/readyz)", manifest.read_text()):
                    run("curl", "-sSf", "--noproxy", "*", f"http://127.0.0.1:2381{probe}")

    def test_tarball_unit_matches_where_the_guide_unpacks_it(self) -> None:
        host = self.work / "host"
        prefix = host / find(r"tar -C /(\S+) --strip-components 1", (GUIDE / "installing.md").read_text())
        prefix.mkdir(parents=True)
        [tarball] = self.work.glob("packages/*.tar.gz")
        run("tar", "-C", prefix, "--strip-components=1", "-xf", tarball)
        unit = (host / "usr/local/lib/systemd/system/varve.service").read_text()
        self.assertIn("etcd Version", run(host / find(r"^ExecStart=/(\S+)", unit), "--version"))
        users = (host / "usr/local/lib/sysusers.d/varve.conf").read_text()
        self.assertEqual(find(r"^u (\w+)", users), find(r"^User=(\w+)", unit))
        self.assertEqual(find(r"^RequiresMountsFor=(.*)", unit), find(r"^Environment=ETCD_DATA_DIR=(.*)", unit))

    def backup_host(self) -> BackupHost:
        [tarball] = self.work.glob("packages/*.tar.gz")
        return BackupHost(Path(self.enterContext(tempfile.TemporaryDirectory())), tarball)

    def test_backups_are_private_and_only_their_own_oldest_are_deleted(self) -> None:
        host = self.backup_host()
        name = os.uname().nodename
        foreign = {"manual.db", f"{name}-20010101T000000Z.db", "other-20010101T000000Z.db"}
        # The last two are what a killed run leaves behind.
        for file in [*foreign, f".{name}.partial", f".{name}.partial.part"]:
            (host.backups / file).touch()
        saved: list[Path] = []
        with host.serving():
            for _ in range(4):
                result = host.back_up()
                self.assertEqual((result.returncode, result.stderr), (0, ""))
                saved.append(Path(find(r"^saved and verified (.*)", result.stdout)))
                kept = {path.name for path in saved[-2:]}
                self.assertEqual(host.files().keys(), foreign | kept | {f".{name}.list", f".{name}.lock"})
            # A backup that the operator has moved away does not count.
            saved[-1].rename(host.root / "moved.db")
            self.assertEqual(host.back_up().returncode, 0)
        self.assertEqual(saved[-2].stat().st_mode & 0o777, 0o600)
        status = host.call("varveutl", "snapshot", "status", saved[-2], "-w", "fields")
        self.assertIn('"Keys" : 1', status.stdout)

    def test_backups_of_an_emptied_cluster_do_not_displace_the_good_ones(self) -> None:
        host = self.backup_host()
        with host.serving():
            self.assertEqual(host.call("varvectl", "put", "later", "value").returncode, 0)
            good = Path(find(r"^saved and verified (.*)", host.back_up().stdout))
        (host.root / "a.etcd").rename(host.root / "lost")
        with host.serving():
            for _ in range(2):
                result = host.back_up(VARVE_BACKUP_KEEP="1")
                self.assertEqual(result.returncode, 1)
                self.assertIn(f"kept {good}:", result.stderr)
        self.assertTrue(good.exists())
        self.assertEqual(len(list(host.backups.glob("*.db"))), 2)

    def test_a_failed_backup_changes_nothing(self) -> None:
        host = self.backup_host()
        # This varvectl corrupts the file after it has saved it.
        faulty = host.root / "faulty/varvectl"
        faulty.parent.mkdir()
        faulty.write_text(f'#!/bin/sh\n{host.prefix}/bin/varvectl "$@" && sed -i s/value/VALUE/ "$4"\n')
        faulty.chmod(0o755)

        def check(cause: str, **env: str) -> None:
            before = host.files()
            result = host.back_up(**{"VARVE_BACKUP_KEEP": "1", **env})
            self.assertEqual((result.returncode, result.stdout), (1, ""), result.stderr)
            self.assertIn(cause, result.stderr)
            self.assertEqual(host.files(), before)

        with host.serving():
            for command in ("user add root:pw", "user grant-role root root", "auth enable"):
                self.assertEqual(host.call("varvectl", *command.split()).returncode, 0)
            self.assertEqual([host.back_up().returncode for _ in range(2)], [0, 0])
            check("failed to verify", PATH=f"{faulty.parent}:{host.env['PATH']}")
            check("failed to save", ETCDCTL_CERT_NAME="alice")
            for keep in ("0", "-1", "08", "1 week"):
                check("VARVE_BACKUP_KEEP must be", VARVE_BACKUP_KEEP=keep)
            check("must be an absolute path", VARVE_BACKUP_DIR="backups")
            check("is not a directory", VARVE_BACKUP_DIR=str(host.root / "unmounted"))
            with next(host.backups.glob(".*.lock")).open() as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
                check("another backup")
        check("failed to save")

    def test_units_are_valid_in_both_packages(self) -> None:
        tarball = self.backup_host().root
        # These tests build no Debian package, so this follows its list of assets.
        deb = self.work / "deb-units"
        metadata = tomllib.loads((ROOT / "server/Cargo.toml").read_text())["package"]["metadata"]["deb"]
        for source, destination, mode in metadata["assets"]:
            if destination.startswith(("usr/bin/", "usr/lib/")):
                path = self.work / "bin" / Path(source).name if source.startswith("target/") else ROOT / "server" / source
                run("install", "-D", "-m", mode, "-t", deb / destination, path)
            elif destination.startswith("etc/"):
                self.assertEqual((mode, f"/{destination}" in metadata["conf-files"]), ("600", True))
        for root in (tarball, deb):
            self.assertEqual(list(root.glob("**/*.wants")), [])
            run("install", "-D", "-m644", "/usr/lib/systemd/system/sysinit.target", "-t", root / "etc/systemd/system")
            units = ["varve.service", "varve-backup.service", "varve-backup.timer"]
            command = ["systemd-analyze", "verify", "--man=no", f"--root={root}", *units]
            result = subprocess.run(command, text=True, capture_output=True, check=False)
            self.assertEqual((result.returncode, result.stdout + result.stderr), (0, ""))

    def test_checksums_cover_every_artifact(self) -> None:
        packages = self.work / "packages"
        checked = run("env", "-C", packages, "sha256sum", "--check", "--strict", "SHA256SUMS", LC_ALL="C")
        self.assertCountEqual(checked.splitlines(), [f"{path.name}: OK" for path in packages.glob("varve*")])

    def test_sbom_lists_the_linked_libraries(self) -> None:
        [path], [tarball] = self.work.glob("packages/*.cdx.json"), self.work.glob("packages/*.tar.gz")
        sbom = json.loads(path.read_text())
        self.assertEqual(sbom["metadata"]["component"]["hashes"][0]["content"], run("sha256sum", tarball).split()[0])
        named = {component["name"]: component for component in sbom["components"]}
        self.assertLessEqual({"varve-server", "varve-tools", "aws-lc-sys", "glibc", "rust-std"}, named.keys())
        self.assertFalse({"varve-testkit", "proptest", "cc", "serde_derive", "windows-sys"} & named.keys())
        self.assertEqual([name for name, component in named.items() if "licenses" not in component], [])
        self.assertIn(named["rustls"]["hashes"][0]["content"], (ROOT / "Cargo.lock").read_text())
        edges = {entry["ref"]: entry["dependsOn"] for entry in sbom["dependencies"]}
        self.assertIn(named["rustls"]["bom-ref"], edges[named["varve-tls"]["bom-ref"]])
        reached = {ref for refs in edges.values() for ref in refs}
        self.assertEqual(reached, {component["bom-ref"] for component in sbom["components"]})

    def test_times_follow_source_date_epoch_or_the_clock(self) -> None:
        [path], [tarball] = self.work.glob("packages/*.cdx.json"), self.work.glob("packages/*.tar.gz")
        self.assertEqual(json.loads(path.read_text())["metadata"]["timestamp"], "2023-11-14T22:13:20Z")
        with tarfile.open(tarball) as archive:
            self.assertEqual({member.mtime for member in archive}, {SOURCE_DATE_EPOCH})

        before = int(time.time())
        sbom = run(ROOT / "packaging/sbom.py", os.uname().machine, "cc", tarball, SOURCE_DATE_EPOCH="", TZ="EAST-9")
        created = datetime.fromisoformat(json.loads(sbom)["metadata"]["timestamp"]).timestamp()
        self.assertTrue(before <= created <= time.time())

        env = {"CARGO_TARGET_DIR": str(self.work / "unused"), "SOURCE_DATE_EPOCH": "yesterday"}
        error = failure(ROOT / "packaging/release", "--binaries", self.work / "bin", **env)
        self.assertIn("SOURCE_DATE_EPOCH must be a number", error)

    def test_every_package_has_the_license_of_every_library(self) -> None:
        [path], [tarball] = self.work.glob("packages/*.cdx.json"), self.work.glob("packages/*.tar.gz")
        expected = {
            library["name"] + (f"-{library['version']}.txt" if "pkg:cargo" in library["purl"] else ".txt")
            for library in json.loads(path.read_text())["components"]
            if not library["name"].startswith("varve-")
        }
        run("tar", "-C", self.work, "--strip-components=1", "-xf", tarball, "--wildcards", "*/share/doc")

        # These tests build no Debian package, so this follows its list of assets.
        assets = tomllib.loads((ROOT / "server/Cargo.toml").read_text())["package"]["metadata"]["deb"]["assets"]
        for source, destination, _ in assets:
            if destination.startswith("usr/share/doc/varve/"):
                base = self.work if source.startswith("../target/") else ROOT
                files = base.glob(source.removeprefix("../").removeprefix("target/"))
                run("install", "-D", "-t", self.work / "deb" / destination, *files)

        for prefix in (".", "deb/usr", "image/usr", "etcd-image/usr"):
            with self.subTest(prefix):
                docs = self.work / prefix / "share/doc/varve"
                self.assertEqual((docs / "NOTICE").read_text(), (ROOT / "NOTICE").read_text())
                texts = {file.name: file.read_text(errors="replace") for file in docs.glob("licenses/*")}
                bundle = {"ca-certificates.txt"} if "image" in prefix else set()
                self.assertEqual(texts.keys(), expected | bundle | {"rust-std.html"})
                # Every license has a disclaimer of warranty.
                disclaimer = re.compile(r"as[\s-]+is|without\s+warranty", re.IGNORECASE)
                self.assertEqual([name for name, text in texts.items() if not disclaimer.search(text)], [])
                self.assertIn("GNU LESSER GENERAL PUBLIC LICENSE", texts["glibc.txt"])
                self.assertIn("= zstd/LICENSE =", texts[next(name for name in texts if name.startswith("zstd-sys-"))])

    def test_a_library_without_a_license_text_stops_the_release(self) -> None:
        root = Path(tempfile.mkdtemp(dir=self.work))
        run("install", "-D", "-t", root / "packaging", ROOT / "packaging/licenses.py", ROOT / "packaging/sbom.py")
        shutil.copy(ROOT / "rust-toolchain.toml", root)
        (root / "Cargo.toml").write_text('[workspace]\nmembers = ["varve-server", "varve-tools"]\nexclude = ["dep"]')

        def write_crate(name: str, manifest: str) -> None:
            run("install", "-D", "/dev/null", root / name / "src/lib.rs")
            (root / name / "Cargo.toml").write_text(f'[package]\nname = "{name}"\nversion = "1.0.0"\n{manifest}')

        write_crate("varve-server", '[dependencies]\ndep = { path = "../dep" }')
        write_crate("varve-tools", "")
        write_crate("dep", "")
        run("cargo", "generate-lockfile", "--quiet", "--offline", "--manifest-path", root / "Cargo.toml")
        # Neither a stub nor the license of bundled code is the crate's license.
        (root / "dep/LICENSE").write_text("../LICENSE")
        run("install", "-D", ROOT / "LICENSE", root / "dep/vendor/LICENSE")
        command: list[str | Path] = [root / "packaging/licenses.py", root / "licenses", os.uname().machine]
        for manifest in ("", 'license = "MIT AND Beerware"'):
            write_crate("dep", manifest)
            self.assertIn("error: failed to find the license text of dep 1.0.0", failure(*command))

        write_crate("dep", 'license = "Beerware OR MIT"\nauthors = ["Some Author"]')
        self.assertIn("license text of glibc", failure(*command, VARVE_GLIBC_LICENSES=str(root / "missing")))
        run(*command)
        text = (root / "licenses/dep-1.0.0.txt").read_text()
        self.assertRegex(text, r"(?s)Copyright \(c\) Some Author.*Permission is hereby granted.*vendor/LICENSE")

        for spdx in ("MIT", "BSD-2-Clause", "ISC"):
            shutil.rmtree(root / "licenses")
            write_crate("dep", f'license = "{spdx}"')
            run(*command)
            self.assertIn("The authors of dep", (root / "licenses/dep-1.0.0.txt").read_text())

    def test_debian_configuration_is_not_world_readable(self) -> None:
        assets = tomllib.loads((ROOT / "server/Cargo.toml").read_text())["package"]["metadata"]["deb"]["assets"]
        self.assertEqual([mode for _, path, mode in assets if path == "etc/default/varve"], ["600"])

        # An upgrade finds the file with its old mode. The stub keeps postinst from creating a user on this host.
        host = self.work / "upgraded"
        settings = host / "etc/default/varve"
        run("install", "-D", "-m644", ROOT / "packaging/debian/default", settings)
        (host / "adduser").symlink_to("/bin/true")
        path = f"{host}:{os.environ['PATH']}"
        run("sh", ROOT / "packaging/debian/postinst", "configure", "0.1.0", DPKG_ROOT=str(host), PATH=path)
        self.assertEqual(settings.stat().st_mode & 0o777, 0o640)

    def upgrade_with_stubs(self, scripts: dict[str, str]) -> str:
        """Runs postinst with these scripts in place of the programs, and returns its output."""
        stubs = Path(tempfile.mkdtemp(dir=self.work))
        defaults = dict.fromkeys(["adduser", "dpkg-statoverride", "install", "varve"], "true")
        for name, script in {**defaults, "systemctl": "echo active", **scripts}.items():
            (stubs / name).write_text(f"#!/bin/sh\n{script}\n")
            (stubs / name).chmod(0o755)
        postinst = (ROOT / "packaging/debian/postinst").read_text()
        postinst = postinst.replace("/run/systemd/system", str(stubs)).replace("/usr/bin/varve", f"{stubs}/varve")
        command = ["/bin/sh", "-c", postinst, "postinst", "configure", "0.1.0"]
        env = {"PATH": f"{stubs}:{os.environ['PATH']}"}
        return subprocess.check_output(command, env=env, stderr=subprocess.STDOUT, text=True, timeout=60)

    def test_debian_upgrade_ends_although_the_member_never_becomes_ready(self) -> None:
        timeout = f'shift; [ "$1" = deb-systemd-invoke ] || exec "$@"; exec {shutil.which("timeout")} 0.1 "$@"'
        output = self.upgrade_with_stubs({"deb-systemd-invoke": "exec sleep 600", "timeout": timeout})
        self.assertIn("varve is not ready", output)

    def test_debian_upgrade_restarts_only_after_a_passed_preflight(self) -> None:
        restart = {"deb-systemd-invoke": "echo restarting"}
        self.assertIn("restarting", self.upgrade_with_stubs(restart))
        output = self.upgrade_with_stubs({**restart, "varve": "echo 'error    configuration  the cause'; exit 1"})
        self.assertIn("the cause", output)
        self.assertNotIn("restarting", output)

    def test_static_programs_do_not_load_nss_modules(self) -> None:
        # A static build of the real programs takes too long. The etcd-dump tools resolve no names.
        for main in [ROOT / "server/src/bin/varve.rs", *ROOT.glob("tools/src/bin/varve*.rs")]:
            self.assertEqual(find(r"^fn main.*\n +(.*)", main.read_text()), "varve_rpc::disable_nss_modules();")
        work = Path(tempfile.mkdtemp(dir=self.work))
        shutil.copy(ROOT / "internal/rpc/src/nss.rs", work)
        (work / "lookup.rs").write_text(STATIC_LOOKUP)
        run("rustc", "--edition=2024", "-Ctarget-feature=+crt-static", "--out-dir", work, work / "lookup.rs")
        (work / "module.c").write_text("void _exit(int); __attribute__((constructor)) void load() { _exit(42); }")
        run("cc", "-shared", "-fPIC", "-o", work / "libnss_exits.so.2", work / "module.c")
        (work / "nsswitch.conf").write_text("hosts: exits files\n")
        script = 'mount --bind nsswitch.conf /etc/nsswitch.conf && LD_LIBRARY_PATH=. ./lookup "$0"'
        for mode, status in [("default", 42), ("disable", 0)]:
            self.assertEqual(subprocess.call(["unshare", "--mount", "sh", "-c", script, mode], cwd=work), status)


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    if "VARVE_PRIVATE_NETWORK" not in os.environ:
        # The PID namespace ensures that no server outlives the tests.
        isolate = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
        os.execvpe("unshare", [*isolate, sys.executable, *sys.argv], {**os.environ, "VARVE_PRIVATE_NETWORK": "1"})
    run("ip", "link", "set", "lo", "up")
    run("ip", "address", "add", NODE_ADDRESS, "dev", "lo")
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]], verbosity=2)
