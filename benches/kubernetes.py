#!/usr/bin/env python3
"""Compares Varve and etcd under the simulated load of a Kubernetes cluster (`varve-bench kubernetes`).

Starts each store on loopback with mTLS for clients and fresh data directories. Writes results.json and p99.svg to
--out, and prints Markdown tables. Arguments after `--` are passed to varve-bench.

modes:
  sweep   one trial for each of --nodes, until a store is overloaded
  search  the largest node count that holds the limits, starting from --nodes
  soak    a long trial for each of --nodes, with a relist and a time series
  join    a trial for each of --nodes, during which a learner is added and must catch up
  report  the tables and the plot for the --results of earlier runs
"""

import argparse
import json
import math
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from kubernetes_cluster import Cluster, running
from kubernetes_report import Json, label, plot, print_report

REAL_COMPACTION_SECONDS = 300
HEARTBEAT_SECONDS = 10


def bench_flags(args: argparse.Namespace) -> list[str]:
    seconds = args.seconds or {"soak": 1200, "join": 90}.get(args.mode, 30)
    # A soak covers three compactions, and a shorter trial covers two.
    compaction = min(REAL_COMPACTION_SECONDS, math.ceil(seconds / (4 if args.mode == "soak" else 3)))
    flags = {"--duration": f"{seconds}s", "--compaction-interval": f"{compaction}s"}
    if args.mode == "soak":
        flags["--relist-at"] = f"{seconds * 0.6:.1f}s"
    else:
        flags["--warm-up"] = f"{min(HEARTBEAT_SECONDS, seconds // 3)}s"
    overridden = {flag.partition("=")[0] for flag in args.extra}
    defaults = [f"{name}={value}" for name, value in flags.items() if name not in overridden]
    search = ["--search"] if args.mode == "search" else []
    return ["--output=json", "--keep-keys", *defaults, *search, *args.extra]


def join_under_load(cluster: Cluster, nodes: int, bench: subprocess.Popen[bytes]) -> Json:
    """Adds a learner once every node has sent a heartbeat. It has caught up when it is at most 100 ms behind."""

    def poll(condition: Callable[[], bool]) -> bool:
        while bench.poll() is None:
            if condition():
                return True
            time.sleep(0.1)
        return False

    first = cluster.members[0]
    # The load phase writes many objects per revision, so it stays far below this revision.
    if not poll(lambda: int(cluster.status(first).get("header", {}).get("revision", 0)) > nodes):
        raise RuntimeError("the trial ended before every node had sent a heartbeat")
    size, began = int(cluster.status(first).get("dbSize", 0)), time.monotonic()
    learner = cluster.add_learner()
    wanted = math.inf

    def has_caught_up() -> bool:
        nonlocal wanted
        reached = int(cluster.status(learner).get("raftAppliedIndex", 0)) >= wanted
        wanted = float(cluster.status(first).get("raftAppliedIndex", math.inf))
        return reached

    return {"db_bytes": size, "seconds": time.monotonic() - began if poll(has_caught_up) else None}


def measure(args: argparse.Namespace, command: list[str], size: int, nodes: int) -> Json:
    """Runs varve-bench once on a new cluster. A search reuses the cluster for all its trials."""
    with running(command, size, args.dir) as cluster, tempfile.TemporaryFile() as output:
        arguments = [args.bench, "kubernetes", f"--nodes={nodes}", *cluster.bench_flags(), *bench_flags(args)]
        with subprocess.Popen(arguments, stdout=output) as bench:
            try:
                extra = {"join": join_under_load(cluster, nodes, bench)} if args.mode == "join" else {}
                bench.wait()
            finally:
                bench.kill()
        if not output.tell():
            raise RuntimeError("varve-bench failed")
        output.seek(0)
        return dict(json.load(output)) | extra


def run_all(args: argparse.Namespace) -> list[Json]:
    """Returns one result for each store and cluster size, and saves them after every run."""
    stores = []
    if args.etcd:
        stores.append(("etcd", [args.etcd], args.etcd_nodes or args.nodes))
    if args.varve:
        stores += [(f"Varve {engine}", [args.varve, f"--backend={engine}"], args.nodes) for engine in args.engines]
    results: list[Json] = []
    for size in args.members:
        for name, command, counts in stores:
            result: Json = {"store": name, "members": size, "mode": args.mode, "trials": [], "error": None}
            results.append(result)
            for nodes in counts[:1] if args.mode == "search" else counts:
                print(f"{label(result)}: {args.mode} with {nodes} nodes", file=sys.stderr, flush=True)
                try:
                    report = measure(args, command, size, nodes)
                    result["trials"] += report.get("trials", [report])
                    if not report.get("complete", True) or report.get("violation"):
                        result["error"] = result["trials"][-1]["violation"] or "the search was interrupted by an error"
                except RuntimeError as error:
                    result["error"] = f"{error} with {nodes} nodes"
                (args.out / "results.json").write_text(json.dumps(results, indent=1) + "\n")
                if result["error"] or result["trials"][-1]["ended_early"]:
                    break
    return results


def counts(text: str) -> list[int]:
    values = [int(part) for part in text.split(",")]
    if min(values) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return values


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("mode", choices=["sweep", "search", "soak", "join", "report"])
    parser.add_argument("--bench", default="target/release/varve-bench", help="path of varve-bench")
    parser.add_argument("--varve", help="path of varve")
    parser.add_argument("--etcd", help="path of etcd")
    parser.add_argument("--engines", nargs="+", choices=["btree", "lsm"], default=["lsm"], help="default: lsm")
    parser.add_argument("--members", type=counts, default=[1], help="comma-separated cluster sizes (default: 1)")
    parser.add_argument("--nodes", type=counts, default=[5000], help="comma-separated node counts (default: 5000)")
    parser.add_argument("--etcd-nodes", type=counts, help="node counts for etcd (default: --nodes)")
    parser.add_argument("--seconds", type=int, help="duration of a trial (default: 30; join: 90; soak: 1200)")
    parser.add_argument("--dir", type=Path, default="target/kubernetes", help="parent of the data; not a RAM disk")
    parser.add_argument("--out", type=Path, default="target/kubernetes", help="directory for the results")
    parser.add_argument("--results", type=Path, nargs="+", default=[], help="results.json files to report")
    split = sys.argv.index("--") if "--" in sys.argv else len(sys.argv)
    args = parser.parse_args(sys.argv[1:split])
    args.extra = sys.argv[split + 1 :]
    if args.mode == "report" and not args.results:
        parser.error("report needs --results")
    if args.mode != "report" and not (args.varve or args.etcd):
        parser.error("specify --varve, --etcd or both")
    return args


def main() -> None:
    args = parse_arguments()
    # Unwinding stops the servers and deletes their data.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    try:
        args.out.mkdir(parents=True, exist_ok=True)
        if args.mode == "report":
            results = [result for path in args.results for result in json.loads(path.read_text())]
        else:
            args.dir.mkdir(parents=True, exist_ok=True)
            results = run_all(args)
    except OSError as error:
        sys.exit(f"failed to run the benchmark: {error}")
    print_report(results)
    if svg := plot(results):
        (args.out / "p99.svg").write_text(svg)
    sys.exit(any(result["error"] for result in results))


if __name__ == "__main__":
    main()
