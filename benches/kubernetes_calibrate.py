#!/usr/bin/env python3
"""Prints the requests that a real kube-apiserver sends to etcd, for comparison with `varve-bench kubernetes`.

Starts etcd with debug logging, a recording proxy and an API server on loopback. Performs one API operation at a time,
and prints the resulting etcd requests and the sizes of the stored objects.
"""

import argparse
import base64
import contextlib
import http.client
import itertools
import json
import re
import secrets
import socket
import socketserver
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).parent / "faults"))
from members import REQUEST_ERRORS, wait_until

NODE = "node-0000001"
NOW = "2026-01-01T00:00:00Z"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
PODS = "/api/v1/namespaces/default/pods"
RELEVANT = re.compile(r"/registry/(minions|pods\b|events|leases(?!/kube-system)|health)|compact_rev_key")
HTTP2_PREFACE_BYTES = 24
HTTP2_FRAME_HEADER_BYTES = 9
GRPC_PREFIX_BYTES = 5
PROGRESS_REQUEST = b"\x1a\x00"
WATCH_FIELDS = {1: "key", 2: "range_end", 3: "start_revision", 4: "progress_notify", 6: "prev_kv", 8: "fragment"}


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


@contextlib.contextmanager
def running(command: list[str], log: Path) -> Iterator[None]:
    with log.open("wb") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            yield
        finally:
            process.kill()


def fields(message: bytes) -> Iterator[tuple[int, int | bytes]]:
    """The integer and length-delimited fields of a protobuf message."""
    stream = iter(message)

    def varint(byte: int) -> int:
        return byte if byte < 0x80 else byte & 0x7F | varint(next(stream)) << 7

    for tag in stream:
        value = varint(next(stream))
        yield tag >> 3, bytes(itertools.islice(stream, value)) if tag & 7 == 2 else value


def describe_watch_request(message: bytes) -> str | None:
    if message == PROGRESS_REQUEST:
        return "Watch progress request"
    if not message.startswith(b"\x0a") or not RELEVANT.search(message.decode("latin-1")):
        return None
    _, create = next(fields(message))
    return "Watch " + " ".join(f"{WATCH_FIELDS.get(tag, tag)}:{value!r}" for tag, value in fields(bytes(create)))


class Proxy(socketserver.ThreadingTCPServer):
    """Forwards HTTP/2 connections to etcd and records watch requests, which etcd does not log."""

    daemon_threads = True

    def __init__(self, etcd_port: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.etcd_port = etcd_port
        self.watch_requests: list[str] = []

    def finish_request(self, request: Any, client_address: Any) -> None:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.etcd_port)) as etcd:

            def forward_responses() -> None:
                with contextlib.suppress(OSError):
                    while data := etcd.recv(1 << 16):
                        request.sendall(data)

            threading.Thread(target=forward_responses, daemon=True).start()
            client = request.makefile("rb")
            etcd.sendall(client.read(HTTP2_PREFACE_BYTES))
            while len(header := client.read(HTTP2_FRAME_HEADER_BYTES)) == HTTP2_FRAME_HEADER_BYTES:
                payload = client.read(int.from_bytes(header[:3]))
                etcd.sendall(header + payload)
                # A DATA frame without END_STREAM belongs to a streaming call.
                if header[3:5] == b"\0\0" and (watch := describe_watch_request(payload[GRPC_PREFIX_BYTES:])):
                    self.watch_requests.append(watch)


def conditions(*kinds: str) -> list[dict[str, str]]:
    return [{"type": kind, "status": "True", "reason": f"Is{kind}", "lastTransitionTime": NOW} for kind in kinds]


def node_status() -> dict[str, Any]:
    """A status with 50 images, which is the kubelet's default limit."""
    resources = {"cpu": "16", "memory": "65838200Ki", "pods": "110", "ephemeral-storage": "104845292Ki"}
    repositories = [f"registry.example.com/team-{number}/service" for number in range(50)]
    names = [[f"{name}@sha256:{secrets.token_hex(32)}", f"{name}:v1.2.3"] for name in repositories]
    return {
        "capacity": resources,
        "allocatable": resources,
        "conditions": conditions("MemoryPressure", "DiskPressure", "PIDPressure", "Ready"),
        "addresses": [{"type": "InternalIP", "address": "10.0.0.1"}, {"type": "Hostname", "address": NODE}],
        "nodeInfo": {name: secrets.token_hex(16) for name in ("machineID", "systemUUID", "bootID")},
        "images": [{"names": pair, "sizeBytes": secrets.randbelow(1 << 30)} for pair in names],
    }


class Session:
    def __init__(self, api_port: int, etcd_port: int, token: str, log: Path) -> None:
        self.api_port, self.etcd_port, self.token, self.log = api_port, etcd_port, token, log
        self.offset = 0
        self.proxy = Proxy(etcd_port)
        threading.Thread(target=self.proxy.serve_forever, daemon=True).start()

    def call(self, method: str, path: str, body: object = None) -> Any:
        # The API server has a self-signed certificate.
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind, "User-Agent": "kubelet"}
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", self.api_port, context=context)) as api:
            api.request(method, path, None if body is None else json.dumps(body), headers)
            response = api.getresponse()
            text = response.read().decode()
        if response.status >= 300:
            raise ValueError(f"{method} {path} failed: {text}")
        return json.loads(text) if text.startswith("{") else text

    def is_ready(self) -> bool:
        with contextlib.suppress(*REQUEST_ERRORS):
            return bool(self.call("GET", "/readyz") and self.call("GET", "/api/v1/namespaces/kube-node-lease"))
        return False

    def report(self, title: str) -> None:
        """Prints the distinct requests since the last report."""
        time.sleep(0.3)
        with self.log.open(errors="replace") as log:
            log.seek(self.offset)
            lines = log.readlines()
            self.offset = log.tell()
        requests = []
        for line in lines:
            record = json.loads(line) if line.startswith("{") and line.endswith("}\n") else {"msg": line}
            method, content = record.get("response type", ""), record.get("request content", "")
            if RELEVANT.search(content) or method.endswith(("/LeaseGrant", "/Compact")):
                requests.append(f"{method.rpartition('/')[2]} {content}")
            elif '"hasleader"' in record["msg"]:
                requests.append("header " + record["msg"].partition("header field ")[2].strip())
        while self.proxy.watch_requests:
            requests.append(self.proxy.watch_requests.pop(0))
        print(f"{title}:", *dict.fromkeys(requests), sep="\n    ", flush=True)

    def step(self, title: str, method: str, path: str, body: object = None) -> Any:
        response = self.call(method, path, body)
        self.report(title)
        return response

    def stored(self, key: str) -> None:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.etcd_port)) as etcd:
            etcd.request("POST", "/v3/kv/range", json.dumps({"key": base64.b64encode(key.encode()).decode()}))
            value = base64.b64decode(json.load(etcd.getresponse())["kvs"][0]["value"])
        print(f"    stored: {len(value)} bytes, {len(zlib.compress(value))} after deflate")
        self.offset = self.log.stat().st_size


def exercise(api: Session, idle_seconds: float) -> None:
    api.report("startup")
    labels = {"kubernetes.io/hostname": NODE, "kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64"}
    node = api.step("create node", "POST", "/api/v1/nodes", {"metadata": {"name": NODE, "labels": labels}})
    api.step("update node status", "PATCH", f"/api/v1/nodes/{NODE}/status", {"status": node_status()})
    api.stored(f"/registry/minions/{NODE}")

    owner = {"apiVersion": "v1", "kind": "Node", "name": NODE, "uid": node["metadata"]["uid"]}
    spec = {"holderIdentity": NODE, "leaseDurationSeconds": 40, "renewTime": "2026-01-01T00:00:00.000000Z"}
    lease = {"metadata": {"name": NODE, "ownerReferences": [owner]}, "spec": spec}
    renewed = api.step("create lease", "POST", LEASES, lease)
    renewed["spec"]["renewTime"] = "2026-01-01T00:00:10.000000Z"
    api.step("renew lease", "PUT", f"{LEASES}/{NODE}", renewed)
    api.stored(f"/registry/leases/kube-node-lease/{NODE}")

    container = {"name": "app", "image": "registry.example.com/team-1/service:v1.2.3"}
    api.step("create pod", "POST", PODS, {"metadata": {"name": "pod"}, "spec": {"containers": [container]}})
    api.step("bind pod", "POST", f"{PODS}/pod/binding", {"metadata": {"name": "pod"}, "target": {"name": NODE}})
    status = {"phase": "Running", "conditions": conditions("Initialized", "Ready", "ContainersReady")}
    api.step("update pod status", "PATCH", f"{PODS}/pod/status", {"status": status})
    api.stored("/registry/pods/default/pod")
    for name in ("pod.1", "pod.2"):
        event = {
            "metadata": {"name": name},
            "involvedObject": {"kind": "Pod", "namespace": "default", "name": "pod", "uid": owner["uid"]},
            "reason": "Pulled",
            "message": f"Container image {container['image']} already present on machine",
            "source": {"component": "kubelet", "host": NODE},
            "firstTimestamp": NOW,
            "lastTimestamp": NOW,
            "count": 1,
            "type": "Normal",
        }
        api.step(f"create event {name}", "POST", "/api/v1/namespaces/default/events", event)
    api.stored("/registry/events/default/pod.2")
    api.step("get node", "GET", f"/api/v1/nodes/{NODE}")
    api.step("list nodes", "GET", "/api/v1/nodes?limit=500")
    api.step("list events", "GET", "/api/v1/events?limit=1")
    api.step("watch pods", "GET", f"{PODS}?watch=1&timeoutSeconds=1")
    api.step("mark pod for deletion", "DELETE", f"{PODS}/pod")
    api.step("delete pod", "DELETE", f"{PODS}/pod?gracePeriodSeconds=0")
    api.step("health", "GET", "/livez")
    time.sleep(idle_seconds)
    api.report("idle")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--etcd", required=True, help="path of etcd 3.7")
    parser.add_argument("--kube-apiserver", required=True, help="path of kube-apiserver")
    parser.add_argument("--idle-seconds", type=float, default=630, help="time to record periodic requests")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as work, contextlib.ExitStack() as stack:
        session = Session(free_port(), free_port(), secrets.token_hex(16), Path(work, "etcd.log"))
        url = f"http://127.0.0.1:{session.etcd_port}"
        subprocess.run(["openssl", "genrsa", "-out", f"{work}/key", "2048"], check=True, capture_output=True)
        Path(work, "tokens").write_text(f"{session.token},admin,admin,system:masters\n")
        etcd = ["env", "GODEBUG=http2debug=2", args.etcd, "--log-level=debug"]
        etcd += [f"--data-dir={work}/etcd", f"--listen-client-urls={url}"]
        etcd += [f"--advertise-client-urls={url}", f"--listen-peer-urls=http://127.0.0.1:{free_port()}"]
        api = [args.kube_apiserver, f"--etcd-servers=http://127.0.0.1:{session.proxy.server_address[1]}"]
        api += [f"--secure-port={session.api_port}"]
        api += ["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"]
        api += [f"--cert-dir={work}", f"--token-auth-file={work}/tokens", "--service-cluster-ip-range=10.96.0.0/16"]
        api += [f"--service-account-key-file={work}/key", f"--service-account-signing-key-file={work}/key"]
        api += ["--service-account-issuer=https://localhost", "--disable-admission-plugins=ServiceAccount"]
        api += ["--etcd-compaction-interval=2m"]
        stack.enter_context(running(etcd, session.log))
        stack.enter_context(running(api, Path(work, "api.log")))
        if not wait_until(session.is_ready, 180):
            raise SystemExit(f"the API server did not start:\n{Path(work, 'api.log').read_text()[-2000:]}")
        exercise(session, args.idle_seconds)


if __name__ == "__main__":
    main()
