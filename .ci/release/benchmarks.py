#!/usr/bin/env python3
"""Runs the README's benchmarks against the peers and the previous release, and fails if a row has regressed.

Run it through `.ci/run release bench_server bench_library`, on an idle machine.
"""

import argparse
import csv
import json
import os
import shutil
import statistics
import subprocess
import sys
from collections import defaultdict
from collections.abc import Callable, Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).absolute()
RESULTS = TARGET / "bench-results/release"
TOLERANCE = 1.15
# Each round runs both releases twice, in A B B A order.
ROUNDS = 2

# A row's name, and its column.
Cell = tuple[str, str]
# For each run, what it cost. Lower is better.
Costs = dict[Cell, list[float]]
# The costs of the previous release and of this one.
Measurement = tuple[Costs, Costs]


def ratios(measurement: Measurement) -> dict[Cell, float]:
    """The median ratio of neighboring runs. Raises ValueError unless both releases have the same results."""
    previous, current = measurement
    if different := previous.keys() ^ current.keys():
        raise ValueError(f"only one release has a result for {sorted(different)}")
    if not current:
        raise ValueError("there are no results")
    return {
        cell: statistics.median(new / old for old, new in zip(previous[cell], costs, strict=True))
        for cell, costs in current.items()
    }


def regressions(measure: Callable[[int], Measurement], changelog: str) -> list[str]:
    """The cells that are over the tolerance in two measurements, unless the newest changelog section names their row."""
    newest = changelog.split("\n## ")[1]
    suspects: set[Cell] | None = None
    for attempt in (1, 2):
        measured = ratios(measure(attempt))
        print("\n| Row | Column | Cost relative to the previous release |\n|---|---|---:|")
        for (row, column), ratio in measured.items():
            print(f"| {row} | {column} | {ratio:.2f} |", flush=True)
        worse = {cell for cell, ratio in measured.items() if ratio > TOLERANCE and f"`{cell[0]}`" not in newest}
        suspects = worse if suspects is None else suspects & worse
        if not suspects:
            return []
        print(f"over {TOLERANCE:.2f} in measurement {attempt}: {sorted(suspects)}", flush=True)
    return [f"{row} ({column})" for row, column in sorted(suspects or ())]


def read_server_runs(lines: Iterable[str]) -> Measurement:
    """Reads the driver's `--keep` file. The longest put is left out, because one slow sync decides it."""
    sides: dict[str, Costs] = {"a": defaultdict(list), "b": defaultdict(list)}
    for run in map(json.loads, lines):
        for metric, value in run["metrics"].items():
            if not metric.startswith("Longest"):
                cost = 1 / value if metric == "Requests/s" else value
                sides[run["side"]][f"go-client/{run['workload']}", metric].append(cost)
    return sides["a"], sides["b"]


def read_library_run(lines: Iterable[str], costs: Costs) -> None:
    """Adds the wall-clock and CPU times in the CSV file of `cargo bench`."""
    for record in csv.DictReader(lines):
        if record["status"] not in ("ok", "unsteady"):
            raise ValueError(f"{record['row']} on {record['store']}: {record['status']}")
        for metric in ("time_us", "cpu_us"):
            costs.setdefault((record["row"], f"{record['store']}, {metric}"), []).append(float(record[metric]))


def server() -> Callable[[int], Measurement]:
    def drive(*arguments: str | Path) -> None:
        binaries = Path(os.environ["VARVE_PACKAGED"], "bin")
        subprocess.run([ROOT / "benches/run", *arguments, "--bin", binaries], cwd=ROOT, check=True)

    etcd = ["--etcd", os.environ["VARVE_ETCD37"]]
    drive("go-client", *etcd, f"--rounds={ROUNDS}", "--keep", RESULTS / "etcd.jsonl")
    drive("outages", *etcd, "--only", "Leader killed", "compare 100,000 values")

    def measure(attempt: int) -> Measurement:
        runs = RESULTS / f"server-{attempt}.jsonl"
        drive("go-client", "--a", os.environ["VARVE_PREVIOUS"], f"--rounds={ROUNDS}", "--keep", runs)
        return read_server_runs(runs.read_text().splitlines())

    return measure


def library() -> Callable[[int], Measurement]:
    previous = Path(os.environ["VARVE_PREVIOUS_TREE"])
    # Both releases must run the same rows through the same calls. The rest of the harness may need a newer API.
    for file in [*ROOT.glob("benches/db/scenarios/*.rs"), ROOT / "benches/shared/adapters/db.rs"]:
        shutil.copyfile(file, previous / file.relative_to(ROOT))

    def bench(tree: Path, name: str, engines: str = "btree,lsm,wal") -> list[str]:
        results = RESULTS / name / "db.csv"
        results.unlink(missing_ok=True)
        environment = os.environ | {
            "CARGO_TARGET_DIR": str(TARGET if tree == ROOT else tree / "target"),
            "VARVE_BENCH_CSV_DIR": str(results.parent),
            "VARVE_BENCH_ENGINES": engines,
        }
        if not engines:
            del environment["VARVE_BENCH_ENGINES"]
        command = ["cargo", "bench", "--quiet", "--package=varve-benches", "--bench=db"]
        command += ["--features=db-peers"] if tree == ROOT else []
        subprocess.run(command, cwd=tree, env=environment, check=True, stdout=subprocess.DEVNULL if engines else None)
        return results.read_text().splitlines()

    bench(ROOT, "peers", engines="")

    def measure(attempt: int) -> Measurement:
        sides: Measurement = ({}, {})
        for run, side in enumerate([0, 1, 1, 0] * ROUNDS):
            read_library_run(bench((previous, ROOT)[side], f"library-{attempt}-{run}"), sides[side])
        return sides

    return measure


def main() -> None:
    suites = {"server": server, "library": library}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("suite", choices=suites)
    prepare = suites[parser.parse_args().suite]
    RESULTS.mkdir(parents=True, exist_ok=True)
    if worse := regressions(prepare(), (ROOT / "CHANGELOG.md").read_text()):
        sys.exit(f"error: repeatably over {TOLERANCE - 1:.0%} worse than the previous release: {', '.join(worse)}")


if __name__ == "__main__":
    main()
