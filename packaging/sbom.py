#!/usr/bin/env python3
"""Prints a CycloneDX 1.5 SBOM for a release tarball: packaging/sbom.py ARCHITECTURE C_COMPILER TARBALL

It lists the crates that are linked into the binaries, Rust's standard library and glibc. Its timestamp is
SOURCE_DATE_EPOCH if that is set, which makes the output reproducible.
"""

import hashlib
import json
import os
import re
import subprocess
import sys
import time
import tomllib
import uuid
from pathlib import Path
from typing import Any
from urllib.parse import quote

ROOT = Path(__file__).resolve().parent.parent
Component = dict[str, Any]


def run(*command: str) -> str:
    return subprocess.check_output(command, cwd=ROOT, input="", text=True)


def component(kind: str, name: str, version: str, spdx: str, sha256: str | None = None) -> Component:
    purl = f"pkg:{kind}/{name}@{quote(version)}"
    result: Component = {"type": "library", "bom-ref": purl, "name": name, "version": version, "purl": purl}
    if spdx:
        # Older crates separate alternative licenses with a slash.
        result["licenses"] = [{"expression": re.sub(r" */ *", " OR ", spdx)}]
    if sha256:
        result["hashes"] = [{"alg": "SHA-256", "content": sha256}]
    return result


def crates(architecture: str) -> list[tuple[int, Component]]:
    """The dependency tree in preorder, with depths. `cargo metadata` would add the features of tests and benchmarks."""
    locked = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    checksums = {(crate["name"], crate["version"]): crate.get("checksum") for crate in locked}
    tree = run(
        *["cargo", "tree", "--locked", "--color=never", "--package=varve-server", "--package=varve-tools"],
        *[f"--target={architecture}-unknown-linux-gnu", "--edges=normal,no-proc-macro"],
        *["--prefix=depth", "--format=|{l}|{p}"],
    )
    found = []
    for line in filter(None, tree.splitlines()):
        depth, spdx, package = line.split("|", 2)
        name, version = package.replace(" v", " ", 1).split()[:2]
        found.append((int(depth), component("cargo", name, version, spdx, checksums[name, version])))
    return found


def runtime_libraries(compiler: str) -> list[Component]:
    header = run(compiler, "-dM", "-E", "-include", "features.h", "-")
    macros = dict(re.findall(r"#define (\w+) (.*)", header))
    return [
        component("generic", "glibc", f"{macros['__GLIBC__']}.{macros['__GLIBC_MINOR__']}", "LGPL-2.1-or-later"),
        component("generic", "rust-std", run("rustc", "--version").split()[1], "MIT OR Apache-2.0"),
    ]


def timestamp() -> str:
    seconds = os.environ.get("SOURCE_DATE_EPOCH")
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(int(seconds) if seconds else None))


def sbom(architecture: str, compiler: str, tarball: str) -> dict[str, Any]:
    package = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]
    digest = hashlib.sha256(Path(tarball).read_bytes()).hexdigest()
    product = component("generic", "varve", package["version"], package["license"], digest) | {"type": "application"}
    components = {}
    ancestors = [product["bom-ref"]]
    edges: dict[str, set[str]] = {product["bom-ref"]: set()}
    for depth, library in crates(architecture) + [(0, library) for library in runtime_libraries(compiler)]:
        ref = library["bom-ref"]
        components[ref] = library
        edges.setdefault(ref, set())
        edges[ancestors[depth]].add(ref)
        ancestors[depth + 1 :] = [ref]
    created = timestamp()
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "serialNumber": uuid.uuid5(uuid.NAMESPACE_URL, f"{product['purl']}?checksum=sha256:{digest}#{created}").urn,
        "version": 1,
        "metadata": {"timestamp": created, "component": product},
        "components": [components[ref] for ref in sorted(components)],
        "dependencies": [{"ref": ref, "dependsOn": sorted(edges[ref])} for ref in sorted(edges)],
    }


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    print(json.dumps(sbom(*sys.argv[1:]), indent=2))
