#!/usr/bin/env python3
"""Runs the steps of a release that are due, and records the commit on which each passed. See CONTRIBUTING.md."""

import argparse
import fcntl
import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from record import Pass, Record, Repository
from steps import PACKAGES, STEPS, Step

ROOT = Path(__file__).resolve().parents[2]
# These would make a step test less, or test other binaries.
OVERRIDES = ("VARVE_CI_WITHOUT", "VARVE_DRILL_SEEDS", "VARVE_ROBUSTNESS_ROUNDS", "VARVE_PACKAGED", "VARVE_BENCH_")


def summarize(paths: list[str]) -> str:
    return paths[0] + (f" and {len(paths) - 1} more" if paths[1:] else "")


class Release:
    """`execute` runs a step with the given packages, and returns whether it passed."""

    def __init__(self, root: Path, packaged: Path, execute: Callable[[Step, Path], bool]) -> None:
        self.repository = Repository(root)
        self.record = Record(root / ".ci/release/passed.txt")
        self.packaged = packaged
        self.execute = execute

    def why_due(self, step: Step) -> str | None:
        passed = self.record.read().get(step.name)
        if not passed:
            return "no pass is recorded"
        changes = self.repository.changes(passed.commit, step.inputs)
        return f"changed since {passed.commit}: {summarize(changes)}" if changes else None

    def run(self, step: Step) -> None:
        # A pass would otherwise be recorded for a commit that was not tested.
        commit = self.repository.head()
        if changes := self.repository.changes(commit, step.inputs):
            print(f"{step.name}: not run, because of uncommitted changes: {summarize(changes)}", file=sys.stderr)
            return
        if step.runs_packages and not self.ensure_packages():
            print(f"{step.name}: not run, because there are no current packages", file=sys.stderr)
            return
        stamp = self.packaged / "commit"
        if step == PACKAGES:
            stamp.unlink(missing_ok=True)
        # A failure or an interruption outweighs an earlier pass.
        self.record.set(step.name, None)
        began = time.monotonic()
        if not self.execute(step, self.packaged):
            return
        if changes := self.repository.changes(commit, step.inputs):
            print(f"{step.name}: not recorded, because of changes while it ran: {summarize(changes)}", file=sys.stderr)
            return
        self.record.set(step.name, Pass(commit, round(time.monotonic() - began)))
        if step == PACKAGES:
            stamp.write_text(commit)

    def has_packages(self) -> bool:
        """The record cannot tell, because it is shared with other checkouts."""
        stamp = self.packaged / "commit"
        return stamp.exists() and not self.repository.changes(stamp.read_text(), PACKAGES.inputs)

    def ensure_packages(self) -> bool:
        with (self.packaged / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not self.has_packages():
                self.run(PACKAGES)
            return self.has_packages()

    def report(self) -> None:
        passes = self.record.read()
        for step in STEPS:
            reason = self.why_due(step)
            print(f"{step.name:16}", f"due: {reason}" if reason else f"passed on {passes[step.name].commit}")


def execute(step: Step, packaged: Path) -> bool:
    environment = {name: value for name, value in os.environ.items() if not name.startswith(OVERRIDES)}
    if step.runs_packages or step == PACKAGES:
        environment["VARVE_PACKAGED"] = str(packaged)
    return subprocess.run([ROOT / ".ci/run", step.name], env=environment, check=False).returncode == 0


def main() -> None:
    by_name = {step.name: step for step in STEPS}
    parser = argparse.ArgumentParser(prog=".ci/run release", description=__doc__)
    parser.add_argument("--status", action="store_true", help="only show which steps are due")
    parser.add_argument("steps", nargs="*", metavar="STEP", help="run only these, even if they are not due")
    options = parser.parse_args()
    if unknown := [name for name in options.steps if name not in by_name]:
        parser.error(f"unknown step {unknown[0]}; choose from: {' '.join(by_name)}")

    packaged = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"), "packaged").absolute()
    packaged.mkdir(parents=True, exist_ok=True)
    release = Release(ROOT, packaged, execute)
    selected = [by_name[name] for name in options.steps] or STEPS
    if not options.status:
        for step in selected:
            if options.steps or release.why_due(step):
                release.run(step)
    release.report()
    if due := [step.name for step in selected if release.why_due(step)]:
        sys.exit(f"still due: {' '.join(due)}")


if __name__ == "__main__":
    main()
