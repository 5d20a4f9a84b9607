#!/usr/bin/env python3
"""Measures the cost of each request shape on one member with a large store, for etcd and Varve. Needs Linux and Go.

  benches/shapes.py --keys 1000000 --etcd ETCD --varve target/release/varve
  benches/shapes.py --keys 1000000 --varve old=OLD_VARVE --engines btree --only 'sort-*,delete'
  benches/shapes.py --keys 1000000 --varve target/release/varve --engines lsm --only delete --perf delete
  benches/shapes.py --keys 1000000     # print the saved results
  benches/shapes.py --list

etcd's Go client loads keys of 500 B in scattered order into each store, changes 1.3% of them, and then runs the shapes
and checks every response. Results are merged into DIR/KEYS.json, so you can rerun one store or shape alone. The run
fails if two stores return different hashes for the same history.

CPU is the server's CPU time. For writes, it includes background work until the server is idle. Heap is the peak growth
of RssAnon, which misses memory that the allocator kept from earlier shapes; use --only to avoid that. Longest put is
the longest wait of another client that sends a put every 20 ms; these puts count toward CPU.

A repeated request stops after --sample-seconds. Its CPU and wall-clock times are then extrapolated and marked with ~.
After a timeout, the other metrics are lower bounds, marked with >.
"""

import argparse
import contextlib
import fnmatch
import json
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent / "faults"))

from members import CLIENT_PORT, PEER_PORT, Member, wait_until

ROOT = Path(__file__).resolve().parents[1]
CLIENT = ROOT / "target/shapes-go"
BASELINE = "etcd"
ENGINES = ("btree", "lsm")
HEAP_SAMPLE_SECONDS = 0.005
# The server is idle if it uses less than this share of a core for longer than a backend commit interval.
IDLE_SHARE = 0.1
IDLE_SECONDS = 0.25

Result = dict[str, Any]
# Store name, then shape name.
Results = dict[str, dict[str, Result]]


def cpu_seconds(pid: int) -> float:
    """Reads the clock that clock_getcpuclockid(3) returns. It has nanosecond resolution and includes exited threads."""
    return time.clock_gettime(~pid << 3 | 2)


def heap_mib(pid: int) -> float:
    _, found, rest = Path(f"/proc/{pid}/status").read_text().partition("RssAnon:")
    return int(rest.split()[0]) / 1024 if found else 0


def wait_until_idle(pid: int, seconds: float) -> None:
    def is_idle() -> bool:
        before = cpu_seconds(pid)
        time.sleep(IDLE_SECONDS)
        return cpu_seconds(pid) - before < IDLE_SHARE * IDLE_SECONDS

    if not wait_until(is_idle, seconds):
        print(f"warning: the server is still busy after {seconds:g} s", file=sys.stderr)


@contextlib.contextmanager
def metered(pid: int, result: Result) -> Iterator[None]:
    """Adds the CPU time and the heap growth during the block to `result`."""
    stop, samples = threading.Event(), [heap_mib(pid)]

    def sample() -> None:
        while not stop.wait(HEAP_SAMPLE_SECONDS):
            samples.append(heap_mib(pid))

    sampler = threading.Thread(target=sample)
    sampler.start()
    before = cpu_seconds(pid)
    try:
        yield
        result["cpu"] = cpu_seconds(pid) - before
    finally:
        stop.set()
        sampler.join()
    peak = max(*samples, heap_mib(pid))
    result.update(heap=peak - samples[0], heap_peak=peak)


@contextlib.contextmanager
def profiled(pid: int, output: Path, options: str) -> Iterator[None]:
    """Runs `perf record` on the process during the block."""
    command = ["perf", "record", *shlex.split(options), f"--pid={pid}", f"--output={output}"]
    command += ["--delay=-1", "--control=fd:0,1"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as perf:
        assert perf.stdin and perf.stdout
        try:
            perf.stdin.write(b"enable\n")
            if not perf.stdout.readline():
                raise RuntimeError("failed to start perf record")
            yield
        finally:
            perf.send_signal(signal.SIGINT)
            perf.wait()


@contextlib.contextmanager
def started(command: list[str], parent: Path) -> Iterator[Member]:
    host = f"127.36.{os.getpid() % 256}.1"
    flags = [f"--initial-cluster={host}=http://{host}:{PEER_PORT}", f"--quota-backend-bytes={8 << 30}"]
    with tempfile.TemporaryDirectory(dir=parent) as work:
        member = Member([*command, *flags], host, Path(work, "data"))
        try:
            member.start()
            if not wait_until(lambda: member.is_serving() or not member.is_running(), 60) or not member.is_running():
                raise RuntimeError(f"failed to start {command[0]}")
            yield member
        except RuntimeError:
            log = Path(f"{member.data}.log").read_text(errors="replace")
            print(*log.splitlines()[-10:], sep="\n", file=sys.stderr)
            raise
        finally:
            member.stop()


def measure(store: str, member: Member, shapes: list[str], args: argparse.Namespace) -> Iterator[Result]:
    """Runs the shapes. clients/shapes/main.go describes the exchange with the client."""
    assert member.process
    pid = member.process.pid
    command = [str(CLIENT), f"-endpoint={member.host}:{CLIENT_PORT}", f"-keys={args.keys}", f"-pages={args.pages}"]
    command += [f"-time-limit={args.time_limit}s", f"-sample-time={args.sample_seconds}s", *shapes]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:

        def advance() -> Result:
            assert client.stdin and client.stdout
            print(file=client.stdin, flush=True)
            line = client.stdout.readline()
            if not line:
                raise RuntimeError(f"the client failed against {store}")
            return dict(json.loads(line))

        assert client.stdout
        try:
            while line := client.stdout.readline():
                result: Result = json.loads(line)
                wait_until_idle(pid, args.time_limit)
                with contextlib.ExitStack() as stack:
                    if result["name"] in args.perf:
                        output = args.dir / f"{args.keys}-{store}-{result['name']}.perf"
                        stack.enter_context(profiled(pid, output, args.perf_options))
                    stack.enter_context(metered(pid, result))
                    result |= advance()
                    if result["writes"]:
                        wait_until_idle(pid, args.time_limit)
                yield result | advance()
            if client.wait() != 0:
                raise RuntimeError(f"the client failed against {store}")
        finally:
            client.kill()


def duration(seconds: float) -> str:
    return f"{seconds:.3g} s" if seconds >= 0.9995 else f"{seconds * 1000:.3g} ms"


METRICS: dict[str, tuple[str, Callable[[float], str]]] = {
    "cpu": ("CPU", duration),
    "wall": ("Wall clock", duration),
    "heap": ("Heap", lambda mib: f"{mib:.0f} MiB"),
    "longest_put": ("Longest put", duration),
}


def scale(result: Result, metric: str) -> float:
    """The factor that extrapolates a metric to all planned repetitions."""
    is_additive = metric in ("cpu", "wall") and not result["timed_out"]
    return float(result["planned"] / result["completed"]) if is_additive else 1


def cell(result: Result | None, metric: str, baseline: Result | None = None) -> str:
    if not result or metric not in result:
        return ""
    value = result[metric] * scale(result, metric)
    text = METRICS[metric][1](value)
    if result["timed_out"]:
        return "times out" if metric == "wall" else f">{text}"
    if scale(result, metric) != 1:
        text = f"~{text}"
    # A ratio of heap growths below 1 MiB would be noise.
    if baseline and not baseline["timed_out"] and baseline.get(metric, 0) > (1 if metric == "heap" else 0):
        text += f" ({value / (baseline[metric] * scale(baseline, metric)):.2g}x)"
    return text


def print_table(results: Results, shapes: list[str]) -> None:
    stores = sorted(results, key=lambda store: (store != BASELINE, store))
    print("| Shape | Metric |", " | ".join(stores), "|")
    print("|---" * (2 + len(stores)) + "|")
    for shape in shapes:
        # Runs with different --pages have different titles, and are not comparable.
        measured = {store: results[store][shape] for store in stores if shape in results[store]}
        for title in dict.fromkeys(result["title"] for result in measured.values()):
            row = {store: result for store, result in measured.items() if result["title"] == title}
            for metric, (label, _) in METRICS.items():
                cells = [cell(row.get(s), metric, None if s == BASELINE else row.get(BASELINE)) for s in stores]
                if any(cells):
                    print(f"| {title if metric == 'cpu' else ''} | {label} |", " | ".join(cells), "|")


def check_hashes(results: Results) -> None:
    """Compares the stores that were hashed at the same revision, which means after the same writes."""
    by_revision: dict[int, dict[str, int]] = {}
    for store, shapes in results.items():
        if "hash" in (result := shapes.get("hash", {})):
            by_revision.setdefault(result["revision"], {})[store] = result["hash"]
    for revision, hashes in by_revision.items():
        if len(set(hashes.values())) > 1:
            raise RuntimeError(f"HashKV differs at revision {revision}: {hashes}")
        verdict = "is equal for" if len(hashes) > 1 else "was not compared: it was only computed for"
        print(f"\nHashKV at revision {revision} {verdict} {', '.join(hashes)}.")


def matching(shapes: list[str], patterns: str) -> list[str]:
    found: set[str] = set()
    for pattern in filter(None, patterns.split(",")):
        if not (matches := fnmatch.filter(shapes, pattern)):
            raise RuntimeError(f"no shape matches {pattern!r} (see --list)")
        found.update(matches)
    return [shape for shape in shapes if shape in found]


def store_commands(args: argparse.Namespace) -> dict[str, list[str]]:
    commands = {BASELINE: [args.etcd]} if args.etcd else {}
    for build in args.varve:
        name, _, binary = build.rpartition("=")
        for engine in args.engines.split(","):
            if engine not in ENGINES:
                raise RuntimeError(f"unknown engine {engine!r}: use {' or '.join(ENGINES)}")
            commands[f"{name or 'Varve'}-{engine}"] = [binary, f"--backend={engine}"]
    return commands


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--etcd", metavar="FILE", help="measure this etcd binary; ratios are relative to it")
    add("--varve", metavar="[NAME=]FILE", action="append", default=[], help="measure this Varve binary (repeatable)")
    add("--engines", default=",".join(ENGINES), help="comma-separated Varve engines (default: %(default)s)")
    add("--keys", type=int, default=100_000, help="the number of keys (default: %(default)s)")
    add("--pages", type=int, default=100, help="pages per paginated list (default: %(default)s)")
    add("--list", action="store_true", help="print the shapes and exit")
    add("--only", metavar="SHAPES", default="*", help="comma-separated shapes to run; * is a wildcard")
    add("--skip", metavar="SHAPES", default="", help="comma-separated shapes to skip")
    add("--time-limit", type=float, default=120, help="seconds per shape, except for the load (default: %(default)s)")
    add("--sample-seconds", type=float, default=4, help="stop repeating a request after this (default: %(default)s)")
    add("--perf", metavar="SHAPES", default="", help="profile these shapes into DIR/KEYS-STORE-SHAPE.perf")
    add("--perf-options", default="-F 2000 -g", help="options for perf record (default: %(default)s)")
    add("--dir", type=Path, default=ROOT / "target/shapes", help="the directory for data, results and profiles")
    return parser.parse_args()


def main() -> None:
    args = parse_arguments()
    commands = store_commands(args)
    subprocess.run(["go", "build", "-C", ROOT / "benches/clients", "-o", CLIENT, "./shapes"], check=True)
    listing = subprocess.check_output([CLIENT, "-list", f"-keys={args.keys}", f"-pages={args.pages}"], text=True)
    titles = {shape["name"]: shape["title"] for shape in map(json.loads, listing.splitlines())}
    if args.list:
        print(*(f"{name:20}{title}" for name, title in titles.items()), sep="\n")
        return
    only, skip, args.perf = (matching(list(titles), patterns) for patterns in (args.only, args.skip, args.perf))
    shapes = [shape for shape in only if shape not in skip]
    args.dir.mkdir(parents=True, exist_ok=True)
    path = args.dir / f"{args.keys}.json"

    def saved() -> Results:
        return dict(json.loads(path.read_text())) if path.exists() else {}

    for store, command in commands.items():
        with started(command, args.dir) as member:
            for result in measure(store, member, shapes, args):
                cells = (f"{label}: {text}" for metric, (label, _) in METRICS.items() if (text := cell(result, metric)))
                print(f"{store} {result['name']}:", ", ".join(cells), file=sys.stderr)
                if result["name"] in shapes:
                    results = saved()
                    results.setdefault(store, {})[result["name"]] = result
                    path.write_text(json.dumps(results, indent=1))
    if not saved():
        raise RuntimeError(f"{path} has no results: specify --etcd or --varve")
    print_table(saved(), shapes)
    check_hashes(saved())


if __name__ == "__main__":
    try:
        main()
    except (RuntimeError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: {error}")
