#!/usr/bin/env python3
"""Measures what clients notice when one of three members fails or another client is noisy, for etcd and Varve. Needs Go.

etcd's Go client sends 1,000 puts and linearizable reads over 10 s to all three members, with a 5 s timeout.
A request is bad if it fails or takes over 100 ms.
"""

import argparse
import contextlib
import json
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from injectors import Firewall, SlowFsync
from members import CLIENT_PORT, Member, cluster, has_three_voters, make_leader, wait_until

ROOT = Path(__file__).resolve().parents[2]
CLIENT = ROOT / "target/steady-go"
NOISY_CLIENT = ROOT / "target/noisy-go"
FAULT_AFTER_SECONDS = 3
HANG_SECONDS = 3600
LARGE_QUOTA = f"--quota-backend-bytes={16 << 30}"


@dataclass
class Store:
    command: list[str]
    work: Path
    rejoin_mib: int


def measure(members: list[Member], fault: Callable[[], None], after: float) -> str:
    """Runs the client, with the fault in the first member."""
    endpoints = [f"{member.host}:{CLIENT_PORT}" for member in members]
    with subprocess.Popen([CLIENT, *endpoints], stdout=subprocess.PIPE) as client:
        assert client.stdout
        client.stdout.readline()
        time.sleep(after)
        fault()
        result = json.load(client.stdout)
    failed = result["failed_at"]
    elsewhere = sum(address != endpoints[0] for address in failed)
    return f"{result['bad']} bad, {len(failed)} failed" + (f" ({elsewhere} at healthy members)" if failed else "")


def signaled_leader(number: int, store: Store) -> str:
    with cluster(store.command, store.work) as members:
        make_leader(members, members[0])
        return measure(members, partial(members[0].signal, number), FAULT_AFTER_SECONDS)


def slow_disk(leader: int, delay: float, store: Store) -> str:
    disk = SlowFsync()
    with cluster(store.command, store.work, disk.attach) as members:
        make_leader(members, members[leader])
        return measure(members, partial(setattr, disk, "delay", delay), 0)


def one_way_partition(store: Store) -> str:
    with contextlib.closing(Firewall()) as firewall, cluster(store.command, store.work, firewall.attach) as members:
        make_leader(members, members[0])
        return measure(members, partial(setattr, firewall, "is_blocking", True), FAULT_AFTER_SECONDS)


def flipped_bit(store: Store) -> str:
    pairs = {b"account": b"balance=1000"}
    with cluster(store.command, store.work) as members:
        victim = members[0]
        if not victim.put(pairs):
            raise RuntimeError("failed to write")
        victim.stop(signal.SIGTERM)
        database = victim.data / "member/snap/db"
        database.write_bytes(database.read_bytes().replace(b"balance=1000", b"balance=1100"))
        victim.start()
        if not wait_until(lambda: victim.read(b"account") is not None, 30):
            return "needs an operator"
        return "repaired" if victim.read(b"account") == pairs else "served"


def wiped_directory(store: Store) -> str:
    with cluster(store.command, store.work) as members:
        for mib in range(store.rejoin_mib):
            if not members[1].put({b"%d/%d" % (mib, number): os.urandom(16 << 10) for number in range(64)}):
                raise RuntimeError("failed to write")
        victim = members[0]
        victim.stop()
        shutil.rmtree(victim.data)
        began = time.monotonic()
        victim.start()
        wait_until(lambda: not victim.is_running() or has_three_voters(members), 300)
        took = time.monotonic() - began
        return f"a voter after {took:.1f} s" if has_three_voters(members) else "needs an operator"


def terms(members: list[Member]) -> set[str]:
    statuses = (member.call("maintenance/status", {}, timeout=30) for member in members)
    return {status["raftTerm"] for status in statuses if status}


def noisy_client(kind: str, store: Store) -> str:
    with cluster([*store.command, LARGE_QUOTA], store.work) as members:
        return beside_a_flood(kind, members)


def beside_a_flood(kind: str, members: list[Member], when_filled: Callable[[], None] = lambda: None) -> str:
    endpoints = [f"{member.host}:{CLIENT_PORT}" for member in members]
    pipe = subprocess.PIPE
    with (
        subprocess.Popen([NOISY_CLIENT, kind, *endpoints], stdin=pipe, stdout=pipe) as noisy,
        contextlib.ExitStack() as stack,
    ):
        assert noisy.stdin and noisy.stdout
        # The noisy client fills the store, and floods it once the modest one is ready.
        noisy.stdout.readline()
        when_filled()
        before = terms(members)
        modest = stack.enter_context(subprocess.Popen([CLIENT, *endpoints], stdout=pipe))
        assert modest.stdout
        modest.stdout.readline()
        noisy.stdin.write(b"\n")
        noisy.stdin.flush()
        result = json.load(modest.stdout)
        noisy.stdin.close()
        flood = json.load(noisy.stdout)
    survivors = sum(member.is_running() for member in members)
    notes = {
        "lease lost": result["lease_lost"],
        "new election": bool(terms(members) - before),
        f"{len(members) - survivors} members died": survivors < len(members),
    }
    modest_cell = f"p50 {result['p50_ms']:.0f} ms, p99 {result['p99_ms']:.0f} ms, {len(result['failed_at'])} failed"
    noisy_cell = f"noisy: {flood['per_second']:.0f}/s, {flood['alone_ms']:.0f} ms alone"
    return ", ".join([modest_cell, *(note for note, applies in notes.items() if applies)]) + f" ({noisy_cell})"


FAULTS: dict[str, Callable[[Store], str]] = {
    "Leader killed": partial(signaled_leader, signal.SIGKILL),
    "Leader frozen": partial(signaled_leader, signal.SIGSTOP),
    "Leader's peer port blocked (one-way partition)": one_way_partition,
    "Leader's fsync takes 400 ms": partial(slow_disk, 0, 0.4),
    "Follower's fsync takes 400 ms": partial(slow_disk, 1, 0.4),
    "Leader's fsync hangs": partial(slow_disk, 0, HANG_SECONDS),
    "Follower's fsync hangs": partial(slow_disk, 1, HANG_SECONDS),
    "One bit flipped in a stored value": flipped_bit,
    "Data directory wiped": wiped_directory,
    "Noisy: puts of 100 KB": partial(noisy_client, "put"),
    "Noisy: writes that compare 100,000 revisions": partial(noisy_client, "compare"),
    "Noisy: writes that compare 100,000 values": partial(noisy_client, "compare-values"),
    "Noisy: transactions of 100 puts": partial(noisy_client, "batch"),
    "Noisy: lists of 5,000 keys": partial(noisy_client, "list"),
    "Noisy: sorts of 100,000 keys by value": partial(noisy_client, "sort"),
    "Noisy: watches from revision 1": partial(noisy_client, "watch"),
}


def build_clients() -> None:
    for binary, package in ((CLIENT, "./steady"), (NOISY_CLIENT, "./noisy")):
        subprocess.run(["go", "build", "-C", ROOT / "benches/clients", "-o", binary, package], check=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--etcd", help="the etcd binary; without it, only Varve is measured")
    parser.add_argument("--varve", default=str(ROOT / "target/release/varve"))
    parser.add_argument("--dir", type=Path, default=ROOT / "target/faults", help="where the data goes")
    parser.add_argument("--only", default="", help="run only the faults whose name contains this")
    parser.add_argument("--rejoin-mib", type=int, default=16, help="the size of the data that is wiped")
    args = parser.parse_args()
    build_clients()
    commands = ({"etcd": [args.etcd]} if args.etcd else {}) | {"Varve": [args.varve, "--auto-rejoin"]}
    print("| Fault |", " | ".join(commands), "|")
    print("|---" * (1 + len(commands)) + "|")
    for name, run in FAULTS.items():
        if args.only in name:
            cells = (run(Store(command, args.dir, args.rejoin_mib)) for command in commands.values())
            print(f"| {name} |", " | ".join(cells), "|", flush=True)


if __name__ == "__main__":
    main()
