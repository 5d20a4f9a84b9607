#!/usr/bin/env python3
"""Fails if the README's install or benchmark commands would compile more than they need. Builds nothing."""

import json
import os
import subprocess
import sys
from typing import Any


def unit_graph(*arguments: str) -> Any:
    env = {name: value for name, value in os.environ.items() if "FEATURE_UNIFICATION" not in name}
    command = ["cargo", *arguments, "-Zunstable-options", "--unit-graph"]
    return json.loads(subprocess.check_output(command, env={**env, "RUSTC_BOOTSTRAP": "1"}))


def library_features(package: str) -> dict[tuple[str, str], set[str]]:
    """Returns the features of each dependency. The panic strategy distinguishes build-time dependencies."""
    return {
        (unit["pkg_id"], unit["profile"]["panic"]): set(unit["features"])
        for unit in unit_graph("build", "--release", "-p", package)["units"]
        if unit["target"]["kind"] != ["custom-build"]
    }


def main() -> None:
    server, tools = library_features("varve-server"), library_features("varve-tools")
    errors = [
        f"{package[0]} is compiled twice: enable {sorted(features)} in both server/Cargo.toml and tools/Cargo.toml"
        for package in sorted(server.keys() & tools.keys())
        if (features := server[package] ^ tools[package])
    ]
    graph = unit_graph("bench", "--workspace")
    targets = {graph["units"][root]["target"]["name"] for root in graph["roots"]}
    errors += [f"cargo bench runs {name}: set bench = false" for name in sorted(targets - {"backends", "db"})]
    if errors:
        sys.exit("\n".join(errors))


if __name__ == "__main__":
    main()
