#!/usr/bin/env python3
"""Usage: kubernetes_report.py SVG RESULTS... Prints the tables of `benches/run kubernetes`, and draws its plot."""

import json
import math
import sys
from pathlib import Path
from typing import Any

Json = dict[str, Any]

SOAK_ROWS = 12
# These have enough contrast on both white and black.
GRAY = "#7d8590"
COLORS = ["#2f81f7", "#d9620f", "#2da44e", "#a371f7", "#db4d8a", "#1b9aaa"]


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


def join_row(result: Json, trial: Json) -> dict[str, str]:
    seconds = trial["join"]["seconds"]
    return {
        "Store": label(result),
        "Nodes": number(trial["nodes"]),
        "Database, MiB": number(trial["join"]["db_bytes"], 1 << 20),
        "Caught up after, s": "not during the trial" if seconds is None else number(seconds, decimals=1),
    }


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
    print_table("New member", [join_row(result, trial) for result, trial in trials if "join" in trial])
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


saved = [result for path in sys.argv[2:] for result in json.loads(Path(path).read_text())]
print_report(saved)
if svg := plot(saved):
    Path(sys.argv[1]).write_text(svg)
sys.exit(any(result["error"] for result in saved))
