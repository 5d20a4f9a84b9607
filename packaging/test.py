#!/usr/bin/env python3
"""Tests what packaging/release produces: packaging/test.py BIN_DIR, or `.ci/run packaging`.

Needs root, kubeadm (VARVE_KUBERNETES) and etcd 3.6 (VARVE_ETCD36). No container engine is needed: an image runs in a
chroot with the user, environment and command of its Dockerfile stage, inside a private network namespace.
"""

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
        for library in re.findall(r"(/\S+) \(", run("ldd", work / "bin/varve")):
            run("install", "-D", library, f"{self.root}{library}")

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

        # cargo-deb is not installed, so this follows its list of assets.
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

    def test_debian_upgrade_ends_although_the_member_never_becomes_ready(self) -> None:
        stubs = Path(tempfile.mkdtemp(dir=self.work))
        scripts = dict.fromkeys(["adduser", "dpkg-statoverride", "systemctl"], "true")
        scripts["deb-systemd-invoke"] = "exec sleep 600"
        scripts["timeout"] = f'shift; exec {shutil.which("timeout")} 0.1 "$@"'
        for name, script in scripts.items():
            (stubs / name).write_text(f"#!/bin/sh\n{script}\n")
            (stubs / name).chmod(0o755)
        postinst = (ROOT / "packaging/debian/postinst").read_text().replace("/run/systemd/system", str(stubs))
        command = ["/bin/sh", "-c", postinst, "postinst", "configure", "0.1.0"]
        env = {"PATH": f"{stubs}:{os.environ['PATH']}"}
        output = subprocess.check_output(command, env=env, stderr=subprocess.STDOUT, text=True, timeout=60)
        self.assertIn("varve is not ready", output)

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
