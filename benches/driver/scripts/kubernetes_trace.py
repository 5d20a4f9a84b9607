#!/usr/bin/env python3
"""Performs one API operation at a time for `benches/run calibrate`, and prints the resulting etcd requests."""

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
import sys
import threading
import time
import uuid
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

HOST, API_PORT, PROXY_PORT, ETCD_PORT, TOKEN, ETCD_LOG, IDLE_SECONDS = sys.argv[1:]
NODE = "node-0000001"
NOW = "2026-01-01T00:00:00Z"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
PODS = "/api/v1/namespaces/default/pods"
VOLUMES = ("config", "certificates", "features")
RELEVANT = re.compile(r"/registry/(minions|pods\b|events|leases(?!/kube-system)|health)|compact_rev_key")
HTTP2_PREFACE_BYTES = 24
HTTP2_FRAME_HEADER_BYTES = 9
GRPC_PREFIX_BYTES = 5
PROGRESS_REQUEST = b"\x1a\x00"
WATCH_FIELDS = {1: "key", 2: "range_end", 3: "start_revision", 4: "progress_notify", 6: "prev_kv", 8: "fragment"}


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

    def __init__(self) -> None:
        super().__init__((HOST, int(PROXY_PORT)), socketserver.BaseRequestHandler)
        self.watch_requests: list[str] = []

    def finish_request(self, request: Any, client_address: Any) -> None:
        with contextlib.suppress(OSError), socket.create_connection((HOST, int(ETCD_PORT))) as etcd:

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


def container(name: str, settings: int) -> dict[str, Any]:
    """A container with probes, mounts and `settings` environment variables from literals, secrets and the pod."""
    systems = ["postgres", "redis", "kafka", "billing", "search", "tracing", "metrics", "storage"]
    options = ["url", "timeout", "token", "pool_size", "client_id"]
    env: list[dict[str, Any]] = []
    for option, system in itertools.islice(itertools.product(options, systems), settings):
        sources: dict[str, dict[str, Any]] = {
            "url": {"value": f"https://{system}.team-{secrets.randbelow(100)}.svc.cluster.local:8443"},
            "token": {"valueFrom": {"secretKeyRef": {"name": f"{system}-credentials", "key": "token"}}},
            "client_id": {"valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
        }
        source = sources.get(option, {"value": str(secrets.randbelow(1000))})
        env.append({"name": f"{name}_{system}_{option}".upper(), **source})
    probe = {"httpGet": {"path": f"/{name}/health", "port": 8080 + settings}, "periodSeconds": 5}
    return {
        "name": name,
        "image": f"registry.example.com/team-1/{name}@sha256:{secrets.token_hex(32)}",
        "args": [f"--config=/etc/{name}/config.yaml", "--log-format=json"],
        "env": env,
        "ports": [{"name": name, "containerPort": 8080 + settings}],
        "resources": {"requests": {"cpu": "250m", "memory": "512Mi"}, "limits": {"memory": "1Gi"}},
        "livenessProbe": probe,
        "readinessProbe": probe,
        "securityContext": {"runAsNonRoot": True, "readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}},
        "volumeMounts": [{"name": volume, "mountPath": f"/etc/{name}/{volume}"} for volume in VOLUMES],
    }


def production_pod() -> tuple[dict[str, Any], dict[str, Any]]:
    """A pod of a Deployment with two sidecars, and its status."""
    containers = [container("app", 26), container("proxy", 12), container("logs", 6)]
    owner = f"service-{secrets.token_hex(5)}"
    labels = {f"app.kubernetes.io/{key}": f"service-{key}" for key in ("name", "instance", "component", "part-of")}
    metadata = {
        "name": "production",
        "labels": {**labels, "pod-template-hash": owner[-10:]},
        "annotations": {f"checksum/{volume}": secrets.token_hex(32) for volume in VOLUMES},
        "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": owner, "uid": str(uuid.uuid4())}],
    }
    volumes = [{"name": volume, "configMap": {"name": f"{owner}-{volume}"}} for volume in VOLUMES]
    statuses = [
        {
            "name": each["name"],
            "image": each["image"],
            "imageID": each["image"],
            "containerID": f"containerd://{secrets.token_hex(32)}",
            "ready": True,
            "state": {"running": {"startedAt": NOW}},
            "volumeMounts": each["volumeMounts"],
        }
        for each in containers
    ]
    status = {
        "phase": "Running",
        "conditions": conditions("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady"),
        "hostIP": "10.0.0.1",
        "podIP": "10.64.3.17",
        "containerStatuses": statuses,
    }
    return {"metadata": metadata, "spec": {"nodeName": NODE, "containers": containers, "volumes": volumes}}, status


class Session:
    def __init__(self) -> None:
        self.log = Path(ETCD_LOG)
        self.offset = 0
        self.proxy = Proxy()
        threading.Thread(target=self.proxy.serve_forever, daemon=True).start()

    def call(self, method: str, path: str, body: object = None) -> Any:
        # The API server has a self-signed certificate.
        context = ssl.create_default_context()
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind, "User-Agent": "kubelet"}
        with contextlib.closing(http.client.HTTPSConnection(HOST, int(API_PORT), context=context)) as api:
            api.request(method, path, None if body is None else json.dumps(body), headers)
            response = api.getresponse()
            text = response.read().decode()
        if response.status >= 300:
            raise ValueError(f"{method} {path} failed: {text}")
        # A watch returns one object per line.
        return json.loads(text.splitlines()[0]) if text.startswith("{") else text

    def is_ready(self) -> bool:
        with contextlib.suppress(OSError, ValueError, http.client.HTTPException):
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
        with contextlib.closing(http.client.HTTPConnection(HOST, int(ETCD_PORT))) as etcd:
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

    app = {"name": "app", "image": "registry.example.com/team-1/service:v1.2.3"}
    api.step("create pod", "POST", PODS, {"metadata": {"name": "pod"}, "spec": {"containers": [app]}})
    api.step("bind pod", "POST", f"{PODS}/pod/binding", {"metadata": {"name": "pod"}, "target": {"name": NODE}})
    status = {"phase": "Running", "conditions": conditions("Initialized", "Ready", "ContainersReady")}
    api.step("update pod status", "PATCH", f"{PODS}/pod/status", {"status": status})
    api.stored("/registry/pods/default/pod")
    pod, status = production_pod()
    api.call("POST", PODS, pod)
    api.step("run a production pod", "PATCH", f"{PODS}/production/status", {"status": status})
    api.stored("/registry/pods/default/production")
    for name in ("pod.1", "pod.2"):
        event = {
            "metadata": {"name": name},
            "involvedObject": {"kind": "Pod", "namespace": "default", "name": "pod", "uid": owner["uid"]},
            "reason": "Pulled",
            "message": f"Container image {app['image']} already present on machine",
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


session, deadline = Session(), time.monotonic() + 180
while not session.is_ready():
    if time.monotonic() > deadline:
        sys.exit("the API server did not start")
    time.sleep(0.1)
exercise(session, float(IDLE_SECONDS))
