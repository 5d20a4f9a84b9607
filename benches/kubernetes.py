#!/usr/bin/env python3
"""Compares Varve and etcd under the simulated load of a Kubernetes cluster (`varve-bench kubernetes`).

Starts each store on loopback with mTLS for clients and fresh data directories. Writes results.json and p99.svg to
--out, and prints Markdown tables. Arguments after `--` are passed to varve-bench.

modes:
  sweep   one trial for each of --nodes, until a store is overloaded
  search  the largest node count that holds the limits, starting from --nodes
  soak    a long trial for each of --nodes, with a relist and a time series
  report  the tables and the plot for the --results of earlier runs
"""

import argparse
import contextlib
import http.client
import json
import math
import os
import signal
import ssl
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).parent / "faults"))
from members import CLIENT_PORT, PEER_PORT, REQUEST_ERRORS, Member, wait_until

Json = dict[str, Any]

QUOTA_BYTES = 64 << 30
REAL_COMPACTION_SECONDS = 300
SOAK_ROWS = 12
# These have enough contrast on both white and black.
GRAY = "#7d8590"
COLORS = ["#2f81f7", "#d9620f", "#2da44e", "#a371f7", "#db4d8a", "#1b9aaa"]


def create_certificates(directory: Path, hosts: list[str]) -> None:
    """Creates a CA, and one certificate for both the servers and the generator."""

    def request(name: str, *options: str) -> None:
        command = ["openssl", "req", "-config", os.devnull, "-x509", "-days", "2", "-nodes", "-subj", f"/CN={name}"]
        command += ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"]
        command += ["-keyout", f"{name}.key", "-out", f"{name}.pem", *options]
        done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise SystemExit(f"failed to create certificates (OpenSSL 3 is required): {done.stderr}")

    request("ca", "-addext", "basicConstraints=critical,CA:TRUE", "-addext", "keyUsage=critical,keyCertSign")
    names = "subjectAltName=" + ",".join(f"IP:{host}" for host in hosts)
    usage = "extendedKeyUsage=serverAuth,clientAuth"
    request("member", "-CA", "ca.pem", "-CAkey", "ca.key", "-addext", names, "-addext", usage)


def is_healthy(member: Member, tls: ssl.SSLContext) -> bool:
    connection = http.client.HTTPSConnection(member.host, CLIENT_PORT, timeout=2, context=tls)
    with contextlib.closing(connection), contextlib.suppress(*REQUEST_ERRORS):
        connection.request("GET", "/health")
        return connection.getresponse().status == 200
    return False


@contextlib.contextmanager
def cluster(command: list[str], size: int, parent: Path) -> Iterator[list[str]]:
    """Runs a new cluster, and yields the varve-bench flags that connect to it."""
    with tempfile.TemporaryDirectory(dir=parent) as name:
        work = Path(name).resolve()
        hosts = [f"127.36.{os.getpid() % 256}.{number + 1}" for number in range(size)]
        create_certificates(work, hosts)
        ca, cert, key = work / "ca.pem", work / "member.pem", work / "member.key"
        tls = ssl.create_default_context(cafile=ca)
        tls.load_cert_chain(cert, key)
        flags = [f"--cert-file={cert}", f"--key-file={key}", f"--trusted-ca-file={ca}", "--client-cert-auth"]
        flags += ["--initial-cluster=" + ",".join(f"{host}=http://{host}:{PEER_PORT}" for host in hosts)]
        flags += [f"--quota-backend-bytes={QUOTA_BYTES}", "--log-level=error"]
        members = [Member([*command, *flags], host, work / host) for host in hosts]
        try:
            for member in members:
                member.command = [flag.replace("client-urls=http:", "client-urls=https:") for flag in member.command]
                member.start()

            def is_ready() -> bool:
                return all(is_healthy(member, tls) for member in members)

            wait_until(lambda: is_ready() or not all(member.is_running() for member in members), 60)
            if not is_ready():
                raise RuntimeError("the cluster did not start")
            endpoints = ",".join(f"https://{host}:{CLIENT_PORT}" for host in hosts)
            pids = ",".join(str(member.process.pid) for member in members if member.process)
            credentials = [f"--cacert={ca}", f"--cert={cert}", f"--key={key}"]
            yield [f"--endpoints={endpoints}", f"--server-pid={pids}", *credentials]
        except RuntimeError:
            for log in work.glob("*.log"):
                print(*log.read_text(errors="replace").splitlines()[-10:], sep="\n", file=sys.stderr)
            raise
        finally:
            for member in members:
                member.stop()


def bench_flags(args: argparse.Namespace) -> list[str]:
    seconds = args.seconds or (1200 if args.mode == "soak" else 30)
    # A soak covers three compactions, and a shorter trial covers two.
    compaction = min(REAL_COMPACTION_SECONDS, math.ceil(seconds / (4 if args.mode == "soak" else 3)))
    flags = {"--duration": f"{seconds}s", "--compaction-interval": f"{compaction}s"}
    if args.mode == "soak":
        flags["--relist-at"] = f"{seconds * 0.6:.1f}s"
    overridden = {flag.partition("=")[0] for flag in args.extra}
    defaults = [f"{name}={value}" for name, value in flags.items() if name not in overridden]
    search = ["--search"] if args.mode == "search" else []
    return ["--output=json", "--keep-keys", *defaults, *search, *args.extra]


def measure(args: argparse.Namespace, command: list[str], size: int, nodes: int) -> Json:
    """Runs varve-bench once on a new cluster. A search reuses the cluster for all its trials."""
    with cluster(command, size, args.dir) as connection:
        bench = [args.bench, "kubernetes", f"--nodes={nodes}", *connection, *bench_flags(args)]
        output = subprocess.run(bench, stdout=subprocess.PIPE, check=False).stdout
        if not output:
            raise RuntimeError("varve-bench failed")
        return dict(json.loads(output))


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


def label(result: Json) -> str:
    return f"{result['store']}, {result['members']} member{'s' if result['members'] > 1 else ''}"


def number(value: float | None, unit: float = 1, decimals: int = 0) -> str:
    return "n/a" if value is None else f"{value / unit:,.{decimals}f}"


def print_table(title: str, rows: list[dict[str, str]]) -> None:
    if rows:
        print(f"### {title}\n\n| {' | '.join(rows[0])} |\n|{'---|' * len(rows[0])}")
        print(*(f"| {' | '.join(row.values())} |" for row in rows), "", sep="\n")


def sorted_trials(result: Json) -> list[Json]:
    return sorted(result["trials"], key=lambda trial: int(trial["nodes"]))


def largest_held(result: Json) -> Json | None:
    return next((trial for trial in reversed(sorted_trials(result)) if trial["held"]), None)


def trial_row(result: Json, trial: Json) -> dict[str, str]:
    write, lag, server = trial["write_latency_us"], trial["watch_lag_us"], trial["server"]
    return {
        "Store": label(result),
        "Nodes": number(trial["nodes"]),
        "Seconds": number(trial["seconds"]),
        "Writes/s": number(trial["writes_per_second"]),
        "Events, MB/s": number(trial["watch_mb_per_second"], decimals=1),
        "Write p50 / p99 / max, ms": " / ".join(number(write[key], 1000, 1) for key in ("p50", "p99", "max")),
        "Watch lag p99 / max, ms": " / ".join(number(lag[key], 1000, 1) for key in ("p99", "max")),
        "Server cores": number(server["cores_busy"], decimals=2),
        "Generator cores": number(trial["client"]["cores_busy"], decimals=2),
        "Generator share, %": number(trial["client"]["cpu_share"], 0.01),
        "Peak heap, MiB": number(server["peak_heap_bytes"], 1 << 20),
        "Peak database, MiB": number(server["peak_db_bytes"], 1 << 20),
        "Held": "yes" if trial["held"] else "no: " + "; ".join(trial["reasons"]),
    }


def summary_row(result: Json, results: list[Json]) -> dict[str, str]:
    def held_nodes(result: Json) -> int | None:
        trial = largest_held(result)
        return int(trial["nodes"]) if trial else None

    held = held_nodes(result)
    failed = [trial["nodes"] for trial in result["trials"] if not trial["held"] and trial["nodes"] > (held or 0)]
    peer = ("etcd", result["members"], result["mode"])
    etcd = next((held_nodes(r) for r in results if (r["store"], r["members"], r["mode"]) == peer), None)
    return {
        "Store": label(result),
        "Mode": result["mode"],
        "Largest node count that held": number(held),
        "Next count that failed": number(min(failed, default=None)),
        "Ratio to etcd": number(held / etcd if held and etcd else None, decimals=1),
    }


def thread_row(result: Json, trial: Json) -> dict[str, str]:
    busiest: dict[str, float] = max(trial["server"]["threads"], key=lambda threads: sum(threads.values()))
    ranked = sorted(busiest.items(), key=lambda thread: -thread[1])
    threads = ", ".join(f"`{name}` {cores:.3f}" for name, cores in ranked if cores >= 0.001)
    return {"Store": label(result), "Nodes": number(trial["nodes"]), "Cores by thread name, busiest member": threads}


def soak_rows(samples: list[Json]) -> list[dict[str, str]]:
    """Reduces a time series to the maxima of a few intervals."""
    columns = {
        "Until second": ("seconds", 1),
        "Write max, ms": ("write_max_us", 1000),
        "Watch lag max, ms": ("watch_lag_max_us", 1000),
        "Heap, MiB": ("heap_bytes", 1 << 20),
        "Database, MiB": ("db_bytes", 1 << 20),
        "In use, MiB": ("db_in_use_bytes", 1 << 20),
    }

    def peak(group: list[Json], field: str) -> float | None:
        return max((float(sample[field]) for sample in group if sample[field] is not None), default=None)

    step = math.ceil(len(samples) / SOAK_ROWS)
    groups = [samples[start : start + step] for start in range(0, len(samples), step)]
    return [{name: number(peak(group, field), unit) for name, (field, unit) in columns.items()} for group in groups]


def print_report(results: list[Json]) -> None:
    trials = [(result, trial) for result in results for trial in sorted_trials(result)]
    print_table("Largest cluster", [summary_row(result, results) for result in results])
    print_table("Trials", [trial_row(result, trial) for result, trial in trials])
    shown = [(result, trial) for result, trial in trials if result["mode"] == "soak" or trial is largest_held(result)]
    print_table("Server CPU by thread", [thread_row(result, trial) for result, trial in shown])
    for result, trial in trials:
        if result["mode"] == "soak":
            print_table(f"{label(result)}, {trial['nodes']:,} nodes over time", soak_rows(trial["samples"]))
            relist = number(max(trial["relist_seconds"].values(), default=None), decimals=1)
            print(f"Compactions: {trial['compactions']}. Cache checks: {trial['cache_checks']}. Relist: {relist} s.\n")
    lines = [f"Limits: {trial['limits']}." for _, trial in trials]
    lines += [f"Note: {note}." for _, trial in trials for note in trial["notes"]]
    lines += [f"Error: {label(result)}: {result['error']}." for result in results if result["error"]]
    print(*dict.fromkeys(lines), sep="\n")


class LogAxis:
    """Maps the powers of ten around `values` to the pixels from `start` to `end`."""

    def __init__(self, values: list[float], start: int, end: int) -> None:
        self.low = math.floor(math.log10(min(values)))
        self.high = max(self.low + 1, math.ceil(math.log10(max(values))))
        self.start, self.end = start, end

    def ticks(self) -> list[float]:
        return [10.0**power for power in range(self.low, self.high + 1)]

    def __call__(self, value: float) -> float:
        fraction = (math.log10(value) - self.low) / (self.high - self.low)
        return round(self.start + fraction * (self.end - self.start), 1)


def plot(results: list[Json]) -> str | None:
    """Write p99 against node count as SVG, or None without any measurement."""

    def points(result: Json) -> list[tuple[float, float, bool]]:
        trials = (trial for trial in sorted_trials(result) if trial["write_latency_us"]["p99"] > 0)
        return [(trial["nodes"], trial["write_latency_us"]["p99"] / 1000, trial["held"]) for trial in trials]

    def text(x: float, y: float, content: str, anchor: str = "middle", color: str = GRAY) -> str:
        return f'<text x="{x}" y="{y}" text-anchor="{anchor}" fill="{color}">{content}</text>'

    series = [(label(r) + (", soak" if r["mode"] == "soak" else ""), points(r)) for r in results if points(r)]
    if not series:
        return None
    left, right, top, bottom, limit_ms = 60, 560, 36, 340, 100
    x = LogAxis([point[0] for _, line in series for point in line], left, right)
    y = LogAxis([limit_ms, *(point[1] for _, line in series for point in line)], bottom, top)
    grid = f'stroke="{GRAY}" stroke-opacity="0.35"'
    parts = [text(left, 18, "Write p99 under simulated Kubernetes load, in ms", "start")]
    parts += [text((left + right) / 2, bottom + 42, "Nodes")]
    for tick in x.ticks():
        parts += [f'<path d="M{x(tick)} {top}V{bottom}" {grid}/>', text(x(tick), bottom + 20, number(tick))]
    for tick in y.ticks():
        parts += [f'<path d="M{left} {y(tick)}H{right}" {grid}/>', text(left - 8, y(tick) + 4, f"{tick:,g}", "end")]
    parts += [f'<path d="M{left} {y(limit_ms)}H{right}" stroke="{GRAY}" stroke-width="1.5" stroke-dasharray="6 4"/>']
    for index, (name, line) in enumerate(series):
        color = COLORS[index % len(COLORS)]
        path = " ".join(f"{x(nodes)},{y(p99)}" for nodes, p99, _ in line)
        parts += [f'<polyline points="{path}" fill="none" stroke="{color}" stroke-width="2"/>']
        for nodes, p99, held in line:
            style = f'fill="{color if held else "none"}" stroke="{color}" stroke-width="2"'
            parts += [f'<circle cx="{x(nodes)}" cy="{y(p99)}" r="4" {style}/>']
        parts += [text(right + 16, top + 12 + 20 * index, name, "start", color)]
    parts += [text(right + 16, bottom - 24, "Hollow: a limit did not hold", "start")]
    parts += [text(right + 16, bottom - 4, f"Dashed: {limit_ms} ms", "start")]
    header = '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 790 392" font-family="sans-serif" font-size="13">'
    return "\n".join([header, *parts, "</svg>\n"])


def counts(text: str) -> list[int]:
    values = [int(part) for part in text.split(",")]
    if min(values) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return values


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("mode", choices=["sweep", "search", "soak", "report"])
    parser.add_argument("--bench", default="target/release/varve-bench", help="path of varve-bench")
    parser.add_argument("--varve", help="path of varve")
    parser.add_argument("--etcd", help="path of etcd")
    parser.add_argument("--engines", nargs="+", choices=["btree", "lsm"], default=["lsm"], help="default: lsm")
    parser.add_argument("--members", type=counts, default=[1], help="comma-separated cluster sizes (default: 1)")
    parser.add_argument("--nodes", type=counts, default=[5000], help="comma-separated node counts (default: 5000)")
    parser.add_argument("--etcd-nodes", type=counts, help="node counts for etcd (default: --nodes)")
    parser.add_argument("--seconds", type=int, help="duration of a trial (default: 30, or 1200 for a soak)")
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
