#!/usr/bin/env python3
"""Flips random bits in one member's files, or truncates them, while it is stopped or running.

Fails if a response is wrong, or if the cluster does not return to three voters with the right data.
"""

import argparse
import os
import random
import re
import signal
from collections import Counter
from pathlib import Path

from members import Member, cluster, has_three_voters, wait_until

ROOT = Path(__file__).resolve().parents[2]
PREFIX = b"key/"
OUTCOMES = re.compile(r"rebuilt the database|rejoined the cluster as a voter")


def damage(member: Member, rng: random.Random) -> str:
    """Picks a directory first, so that the WAL and the database are hit equally often."""
    directory = member.data / "member" / rng.choice(["wal", "snap"])
    paths = sorted(path for path in directory.rglob("*") if path.is_file() and path.suffix != ".tmp")
    rng.shuffle(paths)
    for path in paths:
        try:
            file = path.open("r+b")
        except FileNotFoundError:
            continue
        with file:
            # The rest of a preallocated file is zeros.
            if not (used := file.read().rstrip(b"\0")):
                continue
            offset = rng.randrange(len(used))
            if rng.random() < 0.3:
                file.truncate(offset)
                return f"truncated {path.name} at {offset}"
            os.pwrite(file.fileno(), bytes([used[offset] ^ 1 << rng.randrange(8)]), offset)
            return f"flipped a bit of {path.name} at {offset}"
    raise RuntimeError(f"{directory} has no data")


def recover(members: list[Member], expected: dict[bytes, bytes]) -> None:
    """Reads everything from each member until all respond. Restarts a member that crashes, as a supervisor would."""

    def is_recovered() -> bool:
        victim = members[0]
        if victim.process and (victim.process.poll() or 0) < 0:
            victim.start()
        responses = [member.read(PREFIX) for member in members]
        if any(response not in (None, expected) for response in responses):
            raise RuntimeError("a response is wrong")
        return None not in responses and has_three_voters(members)

    if not wait_until(is_recovered, 60):
        raise RuntimeError("the cluster did not recover")


def trial(members: list[Member], expected: dict[bytes, bytes], rng: random.Random) -> str:
    victim = members[0]
    for _ in range(8):
        pairs = {PREFIX + b"%d" % rng.randrange(500): rng.randbytes(rng.choice([20, 200, 5000])) for _ in range(8)}
        if not members[1].put(pairs):
            raise RuntimeError("a write failed")
        expected |= pairs
    log = Path(f"{victim.data}.log")
    log.write_text("")
    is_running = rng.random() < 0.5
    if not is_running:
        victim.stop(rng.choice([signal.SIGTERM, signal.SIGKILL]))
    print("running:" if is_running else "stopped:", damage(victim, rng), end=": ", flush=True)
    if is_running:
        recover(members, expected)
        # Only a start reads the WAL.
        victim.stop()
    victim.start()
    recover(members, expected)
    wait_until(lambda: "rejoining" not in log.read_text() or "as a voter" in log.read_text(), 5)
    return ", ".join(OUTCOMES.findall(log.read_text())) or "no repair"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--varve", default=str(ROOT / "target/release/varve"))
    parser.add_argument("--backend", choices=["btree", "lsm"], default="btree")
    parser.add_argument("--dir", type=Path, default=ROOT / "target/faults", help="where the data goes")
    parser.add_argument("--trials", type=int, default=100)
    parser.add_argument("--seed", type=int, default=0)
    args = parser.parse_args()
    rng, outcomes = random.Random(args.seed), Counter[str]()
    expected: dict[bytes, bytes] = {}
    command = [args.varve, f"--backend={args.backend}", "--auto-rejoin", "--snapshot-count=50"]
    with cluster(command, args.dir) as members:
        for _ in range(args.trials):
            outcome = trial(members, expected, rng)
            print(outcome, flush=True)
            outcomes[outcome] += 1
    print(f"{args.trials} trials passed: {dict(outcomes)}")


if __name__ == "__main__":
    main()
