"""The clusters of kubernetes.py: members on loopback, with mTLS for clients."""

import contextlib
import http.client
import json
import os
import ssl
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).parent / "faults"))
from members import CLIENT_PORT, PEER_PORT, REQUEST_ERRORS, Member, wait_until

QUOTA_BYTES = 64 << 30


def create_certificates(directory: Path, hosts: list[str]) -> None:
    """Creates a CA, and one certificate for both the servers and the generator."""

    def request(name: str, *options: str) -> None:
        command = ["openssl", "req", "-config", os.devnull, "-x509", "-days", "2", "-nodes", "-subj", f"/CN={name}"]
        command += ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"]
        command += ["-keyout", f"{name}.key", "-out", f"{name}.pem", *options]
        done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise SystemExit(f"failed to create certificates (OpenSSL 3 is required): {done.stderr}")

    request("ca", "-addext", "basicConstraints=critical,CA:TRUE", "-addext", "keyUsage=critical,keyCertSign")
    names = "subjectAltName=" + ",".join(f"IP:{host}" for host in hosts)
    usage = "extendedKeyUsage=serverAuth,clientAuth"
    request("member", "-CA", "ca.pem", "-CAkey", "ca.key", "-addext", names, "-addext", usage)


class Cluster:
    """`size` members, and an address for one more."""

    def __init__(self, command: list[str], size: int, work: Path) -> None:
        self.work = work
        self.hosts = [f"127.36.{os.getpid() % 256}.{number + 1}" for number in range(size + 1)]
        create_certificates(work, self.hosts)
        self.ca, self.cert, self.key = work / "ca.pem", work / "member.pem", work / "member.key"
        self.tls = ssl.create_default_context(cafile=self.ca)
        self.tls.load_cert_chain(self.cert, self.key)
        self.command = [*command, f"--cert-file={self.cert}", f"--key-file={self.key}", f"--trusted-ca-file={self.ca}"]
        self.command += ["--client-cert-auth", f"--quota-backend-bytes={QUOTA_BYTES}", "--log-level=error"]
        self.members: list[Member] = []

    def start_member(self, size: int, state: str) -> Member:
        """Starts the next member of a cluster of `size`."""
        peers = ",".join(f"{host}=http://{host}:{PEER_PORT}" for host in self.hosts[:size])
        flags = [f"--initial-cluster={peers}", f"--initial-cluster-state={state}"]
        host = self.hosts[len(self.members)]
        member = Member([*self.command, *flags], host, self.work / host)
        member.command = [flag.replace("client-urls=http:", "client-urls=https:") for flag in member.command]
        self.members.append(member)
        member.start()
        return member

    def call(self, member: Member, path: str, body: dict[str, Any] | None = None) -> dict[str, Any]:
        """Sends a GET, or a POST with a body. Returns an empty result if the request fails."""
        connection = http.client.HTTPSConnection(member.host, CLIENT_PORT, timeout=5, context=self.tls)
        with contextlib.closing(connection), contextlib.suppress(*REQUEST_ERRORS):
            connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body))
            response = connection.getresponse()
            return dict(json.load(response)) if response.status == 200 else {}
        return {}

    def status(self, member: Member) -> dict[str, Any]:
        return self.call(member, "/v3/maintenance/status", {})

    def is_healthy(self) -> bool:
        return all(self.call(member, "/health") for member in self.members)

    def add_learner(self) -> Member:
        request = {"peerURLs": [f"http://{self.hosts[-1]}:{PEER_PORT}"], "isLearner": True}
        if not self.call(self.members[0], "/v3/cluster/member/add", request):
            raise RuntimeError("failed to add a learner")
        return self.start_member(len(self.hosts), "existing")

    def bench_flags(self) -> list[str]:
        """The varve-bench flags that connect to the current members."""
        endpoints = ",".join(f"https://{member.host}:{CLIENT_PORT}" for member in self.members)
        pids = ",".join(str(member.process.pid) for member in self.members if member.process)
        credentials = [f"--cacert={self.ca}", f"--cert={self.cert}", f"--key={self.key}"]
        return [f"--endpoints={endpoints}", f"--server-pid={pids}", *credentials]


@contextlib.contextmanager
def running(command: list[str], size: int, parent: Path) -> Iterator[Cluster]:
    """Runs a new cluster, and deletes its data afterwards."""
    with tempfile.TemporaryDirectory(dir=parent) as name:
        cluster = Cluster(command, size, Path(name).resolve())
        try:
            for _ in range(size):
                cluster.start_member(size, "new")
            wait_until(lambda: cluster.is_healthy() or not all(member.is_running() for member in cluster.members), 60)
            if not cluster.is_healthy():
                raise RuntimeError("the cluster did not start")
            yield cluster
        except RuntimeError:
            for log in cluster.work.glob("*.log"):
                print(*log.read_text(errors="replace").splitlines()[-10:], sep="\n", file=sys.stderr)
            raise
        finally:
            for member in cluster.members:
                member.stop()
