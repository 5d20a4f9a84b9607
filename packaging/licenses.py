#!/usr/bin/env python3
"""Writes the license texts of the libraries in the SBOM: packaging/licenses.py DIR ARCHITECTURE...

Each library gets one file in DIR. glibc's texts come from Debian's package, or else from /usr/share/licenses/glibc.
VARVE_GLIBC_LICENSES names another directory that contains them.
"""

import json
import os
import re
import sys
from pathlib import Path
from typing import Any

import sbom

LEGAL_FILE = re.compile(r"licen[cs]e|copying|copyright|notice|^authors", re.IGNORECASE)
LICENSE_FILE = re.compile(r"(un)?licen[cs]e[^/]*|copying[^/]*|licenses/.*", re.IGNORECASE)
HOLDER_PLACEHOLDER = re.compile(rb"<year> <[^>]+>|<copyright notice>", re.IGNORECASE)
SOURCE_SUFFIXES = {".rs", ".c", ".h", ".py", ".sh", ".toml", ".yml"}
# A shorter file only names a license, or is a symbolic link that was published as text.
SHORTEST_LICENSE_BYTES = 300


class MissingLicenseError(Exception):
    pass


def section(title: str, path: Path) -> bytes:
    return f"\n======== {title} ========\n\n".encode() + path.read_bytes()


def standard_texts(expression: str, directory: Path) -> list[Path]:
    """The texts in `directory` that satisfy an SPDX expression, or none. Parentheses require every license."""
    for alternative in [expression] if "(" in expression else re.split(r" OR |/", expression):
        names = sorted(set(re.findall(r"[\w.+-]+", alternative)) - {"AND", "OR", "WITH"})
        texts = [directory / f"{name}.txt" for name in names]
        if all(text.is_file() for text in texts):
            return texts
    return []


def crate_text(crate: dict[str, Any], standard: Path) -> bytes:
    """A crate's licenses and notices, including those of the code that it bundles."""
    root = Path(crate["manifest_path"]).parent
    paths = {str(path.relative_to(root)): path for path in root.rglob("*") if path.suffix not in SOURCE_SUFFIXES}
    files = {name: path for name, path in paths.items() if LEGAL_FILE.search(name) and path.is_file()}
    own = [path for name, path in files.items() if LICENSE_FILE.fullmatch(name)]
    if declared := crate["license_file"]:
        files[declared] = root / declared
        own.append(root / declared)

    fields = {"License": crate["license"], "Authors": ", ".join(crate["authors"]), "Source": crate["repository"]}
    lines = [f"{crate['name']} {crate['version']}", *(f"{name}: {value}" for name, value in fields.items() if value)]
    text = "".join(f"{line}\n" for line in lines).encode()
    if all(path.stat().st_size < SHORTEST_LICENSE_BYTES for path in own):
        substitutes = standard_texts(crate["license"] or "", standard)
        if not substitutes:
            raise MissingLicenseError(
                f"{lines[0]}: the crate has no license file, and {standard} has no text for its license "
                f"({crate['license'] or 'none declared'}). Use a release that includes its license, or another crate."
            )
        holders = fields["Authors"] or f"The authors of {crate['name']}"
        for path in substitutes:
            template = section(f"Standard {path.stem} text, because the crate includes no license", path)
            text += holders.encode().join(HOLDER_PLACEHOLDER.split(template))
    return text + b"".join(section(name, files[name]) for name in sorted(files))


def crate_texts(architecture: str, standard: Path) -> dict[str, bytes]:
    linked = {(crate["name"], crate["version"]) for _, crate in sbom.crates(architecture)}
    platform = f"--filter-platform={architecture}-unknown-linux-gnu"
    metadata = json.loads(sbom.run("cargo", "metadata", "--locked", "--format-version=1", platform))
    crates = {(crate["name"], crate["version"]): crate for crate in metadata["packages"]}
    return {
        f"{name}-{version}.txt": crate_text(crates[name, version], standard)
        for name, version in sorted(linked)
        if crates[name, version]["id"] not in metadata["workspace_members"]
    }


def glibc_text() -> bytes:
    directory = os.environ.get("VARVE_GLIBC_LICENSES")
    files = [Path("/usr/share/doc/libc6/copyright"), Path("/usr/share/common-licenses/LGPL-2.1")]
    if directory or not all(path.is_file() for path in files):
        directory = directory or "/usr/share/licenses/glibc"
        files = sorted(path for path in Path(directory).glob("*") if path.is_file())
    if not files:
        raise MissingLicenseError(f"glibc: {directory} has no files. Set VARVE_GLIBC_LICENSES to its licenses.")
    return b"GNU C Library\n" + b"".join(section(path.name, path) for path in files)


def write(directory: Path, architectures: list[str]) -> None:
    rust = Path(sbom.run("rustc", "--print=sysroot").strip(), "share/doc/rust")
    notices = rust / "COPYRIGHT-library.html"
    standard = standard_texts("MIT AND Apache-2.0 AND Unicode-3.0", rust / "licenses")
    if not standard or not notices.is_file():
        raise MissingLicenseError(f"Rust's standard library: {rust} is incomplete. Use a toolchain from rustup.")
    texts = {
        "glibc.txt": glibc_text(),
        "rust-std.txt": b"Rust standard library. Its copyright notices are in rust-std.html.\n"
        + b"".join(section(path.stem, path) for path in standard),
        "rust-std.html": notices.read_bytes(),
    }
    for architecture in architectures:
        texts |= crate_texts(architecture, rust / "licenses")
    directory.mkdir(parents=True)
    for name, text in texts.items():
        (directory / name).write_bytes(text)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    try:
        write(Path(sys.argv[1]), sys.argv[2:])
    except MissingLicenseError as error:
        sys.exit(f"error: failed to find the license text of {error}")
