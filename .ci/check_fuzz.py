#!/usr/bin/env python3
"""check_fuzz.py COMMAND...: type-checks the fuzz targets against the crates that a `cargo clippy` command has checked.

The targets are a workspace of their own, whose dependencies get other features. Cargo would check most of them again.
"""

import json
import os
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Any

FUZZ = Path(__file__).resolve().parent.parent / "dev/fuzz"
OWN_DEPENDENCIES = ("cap", "libfuzzer-sys")


def artifacts(cargo: str, subcommand: str, *arguments: str) -> list[Any]:
    """Runs Cargo, and returns its message about each crate that it has checked or built."""
    command = [cargo, subcommand, "--quiet", "--message-format=json-render-diagnostics", *arguments]
    # Nothing is linked, so libFuzzer's C++ need not be compiled.
    output = subprocess.check_output(command, env={**os.environ, "CUSTOM_LIBFUZZER_PATH": os.devnull}, text=True)
    messages: list[Any] = [json.loads(line) for line in output.splitlines()]
    return [it for it in messages if it["reason"] == "compiler-artifact"]


def checked_crates(messages: list[Any]) -> dict[str, Path]:
    """Returns the metadata file of each library that was only checked."""
    return {
        it["target"]["name"]: Path(it["filenames"][0])
        for it in messages
        if it["target"]["kind"] == ["lib"] and not it["profile"]["test"]
        # A build dependency is compiled in full, and lists its rlib first.
        and it["filenames"][0].endswith(".rmeta")
    }


def main() -> None:
    manifest = tomllib.loads((FUZZ / "Cargo.toml").read_text())
    with tempfile.TemporaryDirectory() as scratch:
        messages = artifacts(*sys.argv[1:]) + artifacts(
            "cargo", "check", "--locked", f"--manifest-path={FUZZ}/Cargo.toml", f"--target-dir={scratch}",
            *(f"--package={name}" for name in OWN_DEPENDENCIES),
        )
        crates = checked_crates(messages)
        libraries = [Path(name) for it in messages for name in it["filenames"] if name.endswith((".rmeta", ".so"))]
        rustc = ["rustc", f"--edition={manifest['package']['edition']}", "--emit=metadata", f"--out-dir={scratch}"]
        rustc += [f"-Ldependency={path}" for path in {file.parent for file in libraries}]
        rustc += [f"--extern={name}={crates[name]}" for name in (it.replace("-", "_") for it in manifest["dependencies"])]
        library = manifest["lib"]["name"]
        subprocess.check_call([*rustc, "--crate-type=lib", f"--crate-name={library}", FUZZ / manifest["lib"]["path"]])
        for target in manifest["bin"]:
            subprocess.check_call([*rustc, f"--extern={library}={scratch}/lib{library}.rmeta", FUZZ / target["path"]])
    print(f"checked {len(manifest['bin'])} fuzz targets")


if __name__ == "__main__":
    main()
