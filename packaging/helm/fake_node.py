"""Replaces the kubelet and cluster DNS for one namespace. It must run in private network, mount and PID namespaces.

Each pod runs its command as its user, in a chroot and a network namespace with a new address. Only its volumes are
writable. Names resolve through a shared /etc/hosts. A container that exits is not restarted, so a crash fails the test.
"""

import functools
import itertools
import os
import re
import subprocess
import tempfile
import threading
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from control_plane import TIMEOUT, ControlPlane, run

SUBNET = "192.0.2"
ADDRESSES = itertools.count(2)


@functools.cache
def create_bridge() -> None:
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    run("ip", "link", "add", "name", "pods", "address", "02:00:00:00:00:01", "up", "type", "bridge")
    run("ip", "address", "add", f"{SUBNET}.1/24", "dev", "pods")


class Pod:
    def __init__(self, node: Node, manifest: Any) -> None:
        self.node, self.metadata, self.spec = node, manifest["metadata"], manifest["spec"]
        [self.container] = self.spec["containers"]
        self.security = self.spec["securityContext"]
        self.projected: dict[str, dict[str, str]] = {}
        self.status: object = None
        self.started = self.ready = False
        volumes = {volume["name"]: volume for volume in self.spec.get("volumes", [])}
        mounts = self.container.get("volumeMounts", [])
        self.mounts = {mount["mountPath"][1:]: volumes[mount["name"]] for mount in mounts}
        number = next(ADDRESSES)
        self.address, self.netns = f"{SUBNET}.{number}", f"pod{number}"
        self.root = node.api.work / self.netns
        self.log = node.api.work / f"{node.namespace}-{self.metadata['name']}-{number}.log"
        self.create_root()
        self.project()

        run("ip", "netns", "add", self.netns)
        run("ip", "link", "add", "name", self.netns, "type", "veth", "peer", "name", "eth0", "netns", self.netns)
        run("ip", "link", "set", self.netns, "master", "pods", "up")
        setup = f"address add {self.address}/24 dev eth0\nlink set eth0 up\nlink set lo up\n"
        run("ip", "-netns", self.netns, "-batch", "-", stdin=setup)

        self.env: dict[str, str] = {}
        for source in self.container.get("envFrom", []):
            if secret := source.get("secretRef"):
                self.env |= node.api.secret(node.namespace, secret["name"])
            else:
                selector = f"fieldSelector=metadata.name={source['configMapRef']['name']}"
                for found in node.api.get(node.namespace, f"configmaps?{selector}")["items"]:
                    self.env |= found.get("data", {})
        for variable in self.container.get("env", []):
            field = variable.get("valueFrom", {}).get("fieldRef", {}).get("fieldPath", "").removeprefix("metadata.")
            self.env[variable["name"]] = self.metadata[field] if field else self.expand(variable["value"])
        command = self.command(*map(self.expand, self.container["command"] + self.container["args"]))
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def create_root(self) -> None:
        # The binaries under test are linked dynamically.
        for source in filter(os.path.exists, ["/lib", "/lib64", "/proc"]):
            run("mount", "--mkdir", "-o", "bind,ro", source, f"{self.root}{source}")
        run("mount", "--mkdir", "-o", "bind,ro", self.node.binaries, self.root / "usr/bin")
        run("install", "-D", os.devnull, self.root / "etc/hosts")
        run("mount", "--bind", self.node.hosts, self.root / "etc/hosts")
        for path, volume in self.mounts.items():
            target = self.root / path
            target.mkdir(parents=True)
            if claim := volume.get("persistentVolumeClaim"):
                run("mount", "--bind", self.node.volume(claim["claimName"]), target)
            if claim or "emptyDir" in volume:
                os.chown(target, 0, self.security["fsGroup"])
                target.chmod(0o2770)

    def project(self) -> None:
        """Updates Secret and ConfigMap volumes by swapping a symbolic link, as the kubelet does."""
        for path, volume in self.mounts.items():
            if source := volume.get("secret"):
                files = self.node.api.secret(self.node.namespace, source["secretName"])
            elif source := volume.get("configMap"):
                files = self.node.api.get(self.node.namespace, f"configmaps/{source['name']}")["data"]
            else:
                continue
            files = {item["path"]: files[item["key"]] for item in source.get("items", [])} or files
            if files == self.projected.get(path):
                continue
            version = Path(tempfile.mkdtemp(dir=self.root / path))
            version.chmod(0o755)
            for name, text in files.items():
                (version / name).write_text(text)
                (version / name).chmod(source["defaultMode"])
                os.chown(version / name, 0, self.security["fsGroup"])
                if not version.with_name(name).is_symlink():
                    version.with_name(name).symlink_to(f"..data/{name}")
            version.with_name("..new").symlink_to(version.name)
            version.with_name("..new").replace(version.with_name("..data"))
            self.projected[path] = files

    def expand(self, text: str) -> str:
        return re.sub(r"\$\((\w+)\)", lambda match: self.env[match[1]], text)

    def command(self, *arguments: str) -> list[str]:
        return [
            *["env", "-i", "PATH=/usr/bin", *(f"{name}={value}" for name, value in self.env.items())],
            *["nsenter", f"--net=/run/netns/{self.netns}", "unshare", f"--root={self.root}"],
            *[f"--setuid={self.security['runAsUser']}", f"--setgid={self.security['runAsGroup']}", *arguments],
        ]

    def http_get(self, port_name: str, path: str) -> str:
        [port] = [port["containerPort"] for port in self.container["ports"] if port["name"] == port_name]
        with urllib.request.urlopen(f"http://{self.address}:{port}{path}", timeout=1) as response:
            return str(response.read().decode())

    def report(self) -> None:
        phase = {None: "Running", 0: "Succeeded"}.get(self.process.poll(), "Failed")
        if self.spec["restartPolicy"] == "Always":
            phase = "Running"
        try:
            for probe in (value["httpGet"] for key, value in self.container.items() if key.endswith("Probe")):
                self.http_get(probe["port"], probe["path"])
            healthy = True
        except OSError:
            healthy = False
        self.started = (self.started or healthy) and self.process.poll() is None
        self.ready = self.started and healthy and (self.ready or not self.node.delays_readiness)
        status = {
            "phase": phase,
            "conditions": [{"type": "Ready", "status": str(self.ready)}],
            "containerStatuses": [{"name": self.container["name"], "started": self.started}],
        }
        if status != self.status:
            path = f"/api/v1/namespaces/{self.node.namespace}/pods/{self.metadata['name']}/status"
            self.node.api.request("PATCH", path, {"metadata": {"uid": self.metadata["uid"]}, "status": status})
            self.status = status

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(self.spec["terminationGracePeriodSeconds"])
        run("ip", "link", "delete", self.netns)


class Node(threading.Thread):
    def __init__(self, api: ControlPlane, binaries: Path, namespace: str) -> None:
        super().__init__(daemon=True)
        self.api, self.binaries, self.namespace = api, binaries, namespace
        self.hosts = api.work / f"{namespace}.hosts"
        self.hosts.touch()
        self.pods: dict[str, Pod] = {}
        # Replaces the readiness probe's initial delay: while this is set, no pod becomes ready.
        self.delays_readiness = False
        self.stopping = threading.Event()
        self.start()

    def volume(self, claim: str) -> Path:
        path = self.api.work / str(self.api.get(self.namespace, f"persistentvolumeclaims/{claim}")["metadata"]["uid"])
        path.mkdir(exist_ok=True)
        return path

    def run(self) -> None:
        while not self.stopping.wait(0.3):
            try:
                self.sync()
            except urllib.error.HTTPError as error:
                # An object was deleted or replaced during this pass.
                if error.code not in (404, 409, 422):
                    raise
        for pod in self.pods.values():
            pod.process.kill()
            pod.stop()

    def stop(self) -> None:
        self.stopping.set()
        self.join(TIMEOUT)

    def sync(self) -> None:
        wanted = {pod["metadata"]["uid"]: pod for pod in self.api.get(self.namespace, "pods")["items"]}
        for uid in self.pods.keys() - wanted.keys():
            self.pods[uid].stop()
            del self.pods[uid]
        for uid in wanted.keys() - self.pods.keys():
            self.pods[uid] = Pod(self, wanted[uid])
        self.publish_names()
        for pod in self.pods.values():
            pod.project()
            pod.report()

    def publish_names(self) -> None:
        lines = ["127.0.0.1 localhost"]
        for service, pod in itertools.product(self.api.get(self.namespace, "services")["items"], self.pods.values()):
            name, spec = service["metadata"]["name"], service["spec"]
            selected = spec["selector"].items() <= pod.metadata["labels"].items()
            if selected and (pod.ready or spec.get("publishNotReadyAddresses")):
                host = f"{pod.spec['hostname']}.{name}" if pod.spec.get("subdomain") == name else name
                lines.append(f"{pod.address} {host}.{self.namespace}.svc")
        # The file is bind-mounted, so overwrite it in place. Padding avoids a truncation that readers could see.
        with self.hosts.open("r+") as file:
            file.write("\n".join(lines).ljust(2048, "\n"))
