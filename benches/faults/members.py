"""A three-member cluster of Varve or etcd processes on loopback."""

import base64
import contextlib
import http.client
import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

CLIENT_PORT = 2379
PEER_PORT = 2380
REQUEST_ERRORS = (OSError, ValueError, http.client.HTTPException)


def encode(data: bytes) -> str:
    return base64.b64encode(data).decode()


def wait_until(condition: Callable[[], bool], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True


class Member:
    def __init__(self, command: list[str], host: str, data: Path) -> None:
        self.host, self.data = host, data
        self.listen_peer_port = PEER_PORT
        self.inherited_fds: list[int] = []
        self.process: subprocess.Popen[bytes] | None = None
        url = f"http://{host}:{CLIENT_PORT}"
        self.command = [*command, f"--name={host}", f"--data-dir={data}", f"--listen-client-urls={url}"]
        self.command += [f"--advertise-client-urls={url}", f"--initial-advertise-peer-urls=http://{host}:{PEER_PORT}"]

    def start(self) -> None:
        command = [*self.command, f"--listen-peer-urls=http://{self.host}:{self.listen_peer_port}"]
        with open(f"{self.data}.log", "ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, pass_fds=self.inherited_fds)

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def signal(self, number: int) -> None:
        if self.process:
            self.process.send_signal(number)

    def stop(self, number: int = 9) -> None:
        self.signal(number)
        if self.process:
            self.process.wait()

    def call(self, path: str, body: dict[str, Any], timeout: float = 5) -> dict[str, Any] | None:
        """Calls the JSON gateway. Returns None if the request fails."""
        with contextlib.closing(http.client.HTTPConnection(self.host, CLIENT_PORT, timeout=timeout)) as connection:
            try:
                connection.request("POST", f"/v3/{path}", json.dumps(body))
                response = connection.getresponse()
                return dict(json.load(response)) if response.status == 200 else None
            except REQUEST_ERRORS:
                return None

    def put(self, pairs: dict[bytes, bytes]) -> bool:
        puts = [{"request_put": {"key": encode(key), "value": encode(value)}} for key, value in pairs.items()]
        return self.call("kv/txn", {"success": puts}, timeout=30) is not None

    def read(self, prefix: bytes) -> dict[bytes, bytes] | None:
        response = self.call("kv/range", {"key": encode(prefix), "range_end": encode(prefix + b"\xff")})
        if response is None:
            return None
        return {base64.b64decode(kv["key"]): base64.b64decode(kv.get("value", "")) for kv in response.get("kvs", [])}

    def is_serving(self) -> bool:
        return self.read(b"none") is not None

    def status(self) -> tuple[str, str]:
        """Its own ID and its leader's."""
        status = self.call("maintenance/status", {}) or {}
        return status.get("header", {}).get("member_id", ""), status.get("leader", "none")


def has_three_voters(members: list[Member]) -> bool:
    listed = (members[0].call("cluster/member/list", {"linearizable": True}) or {}).get("members", [])
    voters = {member["ID"] for member in listed if not member.get("isLearner")}
    return len(listed) == 3 and voters == {m.status()[0] for m in members} and all(m.is_serving() for m in members)


def make_leader(members: list[Member], wanted: Member) -> None:
    def try_once() -> bool:
        own, leader = wanted.status()
        for member in members:
            if member is not wanted and member.status()[0] == leader:
                member.call("maintenance/transfer-leadership", {"targetID": own})
        return own == leader

    if not wait_until(try_once, 30):
        raise RuntimeError(f"{wanted.host} did not become the leader")


@contextlib.contextmanager
def cluster(
    command: list[str], parent: Path, prepare: Callable[[Member], None] | None = None, prepared: int = 1
) -> Iterator[list[Member]]:
    """Runs a cluster. `prepare` is called with the first `prepared` members before they start."""
    parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=parent) as work:
        hosts = [f"127.34.{os.getpid() % 256}.{number}" for number in (1, 2, 3)]
        initial = "--initial-cluster=" + ",".join(f"{host}=http://{host}:{PEER_PORT}" for host in hosts)
        members = [Member([*command, initial], host, Path(work, host)) for host in hosts]
        try:
            if prepare:
                for member in members[:prepared]:
                    prepare(member)
            for member in members:
                member.start()
            if not wait_until(lambda: has_three_voters(members), 60):
                raise RuntimeError("the cluster did not start")
            yield members
        except RuntimeError:
            print(*Path(f"{members[0].data}.log").read_text(errors="replace").splitlines()[-30:], sep="\n")
            raise
        finally:
            for member in members:
                member.stop()
