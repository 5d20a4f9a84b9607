#!/usr/bin/env python3
"""Writes the guest's container images into the storage of its registry: images.py ROOT IMAGES.

ROOT is the guest's file system. IMAGES has the output of packaging/release in `nonroot` and `etcd`. The official images
cannot be downloaded, so the others are assembled from the programs that .ci/install provides.
"""

import hashlib
import io
import json
import os
import re
import subprocess
import sys
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path

Descriptor = dict[str, object]
REPOSITORY = Path(__file__).resolve().parents[2]
OCI = "application/vnd.oci.image"


def write(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


class Registry:
    """The directory layout of docker-registry."""

    def __init__(self, root: Path) -> None:
        self.directory = root / "var/lib/docker-registry/docker/registry/v2"

    def blob(self, kind: str, data: bytes) -> Descriptor:
        digest = hashlib.sha256(data).hexdigest()
        write(self.directory / "blobs/sha256" / digest[:2] / digest / "data", data)
        return {"mediaType": f"{OCI}.{kind}", "digest": f"sha256:{digest}", "size": len(data)}

    def layer(self, files: Mapping[str, Path]) -> Descriptor:
        """Decompression is slow under emulation, so layers are plain tar files."""
        data = io.BytesIO()
        with tarfile.open(fileobj=data, mode="w") as archive:
            for name, source in files.items():
                archive.add(source, name)
        return self.blob("layer.v1.tar", data.getvalue())

    def push(self, image: str, layers: Sequence[Descriptor], settings: Mapping[str, object]) -> None:
        rootfs = {"type": "layers", "diff_ids": [layer["digest"] for layer in layers]}
        content = {"architecture": "amd64", "os": "linux", "config": settings, "rootfs": rootfs}
        config = self.blob("config.v1+json", json.dumps(content).encode())
        body = {"schemaVersion": 2, "mediaType": f"{OCI}.manifest.v1+json", "config": config, "layers": layers}
        manifest = self.blob("manifest.v1+json", json.dumps(body).encode())
        name, tag = image.split(":")
        links = [("_layers/{}", blob) for blob in (config, *layers)]
        links += [("_manifests/revisions/{}", manifest), (f"_manifests/tags/{tag}/current", manifest)]
        for pattern, blob in links:
            digest = str(blob["digest"])
            path = pattern.format(digest.replace(":", "/"))
            write(self.directory / "repositories" / name / path / "link", digest.encode())


def dockerfile_settings(target: str) -> dict[str, object]:
    """The image configuration that a stage of packaging/Dockerfile sets."""
    dockerfile = (REPOSITORY / "packaging/Dockerfile").read_text()
    [stage] = re.findall(rf"^FROM scratch AS {target}\n((?:.+\n)+)", dockerfile, re.MULTILINE)
    settings: dict[str, object] = {}
    for instruction, value in re.findall(r"^([A-Z]+) (.*)", stage, re.MULTILINE):
        match instruction:
            case "ENTRYPOINT" | "CMD":
                settings[instruction.title()] = json.loads(value)
            case "ENV":
                settings["Env"] = value.split()
            case "USER":
                settings["User"] = value
            case "WORKDIR":
                settings["WorkingDir"] = value
            case "VOLUME":
                settings["Volumes"] = {value: {}}
            case _:
                assert instruction in ("COPY", "EXPOSE", "HEALTHCHECK"), f"unsupported instruction {instruction}"
    return settings


def libraries(root: Path, programs: Sequence[Path]) -> dict[str, Path]:
    search = f"{root}/lib/x86_64-linux-gnu:{root}/usr/lib/x86_64-linux-gnu"
    output = subprocess.check_output(["ldd", *programs], text=True, env={**os.environ, "LD_LIBRARY_PATH": search})
    files = {f"lib/{name}": Path(path).resolve() for name, path in re.findall(r"(\S+) => (/\S+)", output)}
    return files | {"lib64/ld-linux-x86-64.so.2": root / "lib/x86_64-linux-gnu/ld-linux-x86-64.so.2"}


def main(root: Path, images: Path) -> None:
    registry = Registry(root)
    kubernetes, etcd = Path(os.environ["VARVE_NODE_KUBERNETES"]), Path(os.environ["VARVE_ETCD36"])
    version = subprocess.check_output([kubernetes / "kubeadm", "version", "-o", "short"], text=True).strip()
    iptables, coredns = root / "usr/sbin/xtables-legacy-multi", root / "usr/bin/coredns"
    # Release binaries are static and would not need this layer.
    base = registry.layer(libraries(root, [images / "etcd/usr/local/bin/varve", kubernetes / "kubelet", etcd, iptables]))

    for name in ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy"):
        files = {f"usr/local/bin/{name}": kubernetes / name}
        if name == "kube-proxy":
            paths = [iptables, root / "usr/lib/x86_64-linux-gnu/xtables", *root.glob("usr/sbin/ip*tables*")]
            files |= {str(path.relative_to(root)): path for path in paths}
        registry.push(f"{name}:{version}", [base, registry.layer(files)], {})
    registry.push("etcd:3.6.17-0", [base, registry.layer({"usr/local/bin/etcd": etcd})], {})
    registry.push("coredns/coredns:v1.12.2", [base, registry.layer({"coredns": coredns})], {"Entrypoint": ["/coredns"]})
    busybox = registry.layer({"bin/busybox": root / "bin/busybox"})
    registry.push("pause:3.10.1", [busybox], {"Entrypoint": ["/bin/busybox", "sleep", "inf"]})
    registry.push("busybox:1", [busybox], {"Entrypoint": ["/bin/busybox", "sh", "-ec"]})

    [release] = re.findall(r"^appVersion: (.*)", (REPOSITORY / "packaging/helm/varve/Chart.yaml").read_text(), re.MULTILINE)
    for target, tags in {"etcd": [f"{release}-etcd"], "nonroot": [release, "next"]}.items():
        layer = registry.layer({path.name: path for path in (images / target).iterdir()})
        for tag in tags:
            registry.push(f"varve:{tag}", [base, layer], dockerfile_settings(target))


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(Path(sys.argv[1]), Path(sys.argv[2]))
