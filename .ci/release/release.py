#!/usr/bin/env python3
"""Runs the steps of a release that are due, and records the commit on which each passed. See CONTRIBUTING.md."""

import argparse
import fcntl
import hashlib
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TextIO

from record import Pass, Paths, Record, Repository
from steps import PACKAGES, PACKAGING, PROGRAMS, STEPS, Step

ROOT = Path(__file__).resolve().parents[2]
# Such variables can make a step test less, or test other binaries. `.ci/install` provides those that a step needs.
OVERRIDES = (
    *("VARVE_", "PROPTEST_", "RUST_TEST_", "RUSTC", "RUSTFLAGS", "RUSTUP_TOOLCHAIN", "CFLAGS", "MIMALLOC_"),
    *("CARGO_BUILD_", "CARGO_ENCODED_", "CARGO_PROFILE_", "CARGO_TARGET_"),
)
ALLOWED = ("VARVE_GOLDEN", "VARVE_GLIBC_LICENSES", "VARVE_BENCH_DIR", "CARGO_BUILD_JOBS", "CARGO_TARGET_DIR")
# What the `packages` step writes, and other steps test.
OUTPUTS = ("packages", "bin", "image", "etcd-image")


def summarize(paths: list[str]) -> str:
    return paths[0] + (f" and {len(paths) - 1} more" if paths[1:] else "")


def refuse(step: Step, reason: str) -> bool:
    print(f"{step.name}: {reason}", file=sys.stderr)
    return False


@contextmanager
def inherited_lock(path: Path) -> Iterator[TextIO]:
    """A file to lock. If this process is killed, the step and its children keep the lock until they end."""
    with path.open("w") as file:
        os.set_inheritable(file.fileno(), True)
        try:
            yield file
        finally:
            fcntl.flock(file, fcntl.LOCK_UN)


def acquire(lock: TextIO, mode: int) -> None:
    try:
        fcntl.flock(lock, mode | fcntl.LOCK_NB)
    except BlockingIOError:
        print(f"waiting for the processes that hold {lock.name}", file=sys.stderr, flush=True)
        fcntl.flock(lock, mode)


class Release:
    """`execute` runs a step with the given packages, and returns whether it passed."""

    def __init__(self, root: Path, packaged: Path, execute: Callable[[Step, Path], bool]) -> None:
        self.repository = Repository(root)
        self.record = Record(root / ".ci/release/passed.txt")
        self.packaged = packaged
        self.execute = execute

    def why_due(self, step: Step) -> str | None:
        return self.why_not_current(step, self.record.read().get(step.name))

    def why_not_current(self, step: Step, passed: Pass | None) -> str | None:
        if not passed:
            return "no pass is recorded"
        if self.unfinished_marker(step).exists():
            return "its last run in this checkout has not passed"
        if changes := self.repository.changes(passed.commit, step.inputs):
            return f"changed since {passed.commit}: {summarize(changes)}"
        # A release ends with its packages, even if they were first built in another checkout.
        if step == PACKAGES and not self.has_packages(PACKAGES.inputs):
            return "this checkout's packages are missing, changed or outdated"
        return None

    def unfinished_marker(self, step: Step) -> Path:
        """Exists from a run's start until its pass, because Git can restore an earlier pass to the record."""
        return self.packaged / f"{step.name}.unfinished"

    def run(self, step: Step) -> bool:
        """Returns whether a pass was recorded."""
        with inherited_lock(self.packaged / f"{step.name}.lock") as own, inherited_lock(self.packaged / "lock") as lock:
            # Of two concurrent runs, a pass that ended last would hide a failure.
            acquire(own, fcntl.LOCK_EX)
            # Steps share the packages, and a build replaces them.
            if step == PACKAGES:
                acquire(lock, fcntl.LOCK_EX)
                return self.build_packages()
            if step.runs_packages:
                acquire(lock, fcntl.LOCK_SH)
                if not self.has_packages():
                    acquire(lock, fcntl.LOCK_EX)
                    if not (self.has_packages() or self.build_packages()):
                        return refuse(step, "not run, because there are no current packages")
                    acquire(lock, fcntl.LOCK_SH)
            return self.execute_and_record(step)

    def execute_and_record(self, step: Step) -> bool:
        # A pass would otherwise be recorded for a commit that was not tested.
        commit, began_ns = self.repository.head(), time.time_ns()
        tested = self.digest() if step.runs_packages else None
        if changes := self.repository.changes(commit, step.inputs):
            return refuse(step, f"not run, because of uncommitted changes: {summarize(changes)}")
        if step.runs_packages and not self.has_packages():
            return refuse(step, "not run, because the packages are no longer current")
        # A failure or an interruption outweighs an earlier pass.
        self.unfinished_marker(step).touch()
        self.record.set(step.name, None)
        if not self.execute(step, self.packaged):
            return False
        if changes := self.repository.changes(commit, step.inputs) or self.repository.touched(began_ns, step.inputs):
            return refuse(step, f"not recorded, because of changes while it ran: {summarize(changes)}")
        if step.runs_packages and self.digest() != tested:
            return refuse(step, "not recorded, because the packages changed while it ran")
        self.record.set(step.name, Pass(commit, (time.time_ns() - began_ns) // 10**9))
        self.unfinished_marker(step).unlink()
        return True

    def build_packages(self) -> bool:
        stamp = self.packaged / "commit"
        stamp.unlink(missing_ok=True)
        has_passed = self.execute_and_record(PACKAGES)
        if has_passed:
            (self.packaged / "digest").write_text(self.digest())
            stamp.write_text(self.record.read()[PACKAGES.name].commit)
        return has_passed

    def has_packages(self, inputs: tuple[Paths, ...] = (PROGRAMS, PACKAGING)) -> bool:
        """The record cannot tell, because it is shared with other checkouts."""
        stamp, digest = self.packaged / "commit", self.packaged / "digest"
        is_intact = stamp.exists() and digest.exists() and digest.read_text() == self.digest()
        return is_intact and not self.repository.changes(stamp.read_text(), inputs)

    def digest(self) -> str:
        """A checksum of the names and contents of the files in `OUTPUTS`."""
        total = hashlib.sha256()
        for path in sorted(path for name in OUTPUTS for path in (self.packaged / name).rglob("*") if path.is_file()):
            total.update(bytes(path.relative_to(self.packaged)) + hashlib.sha256(path.read_bytes()).digest())
        return total.hexdigest()

    def report(self) -> None:
        passes = self.record.read()
        for step in STEPS:
            reason = self.why_not_current(step, passes.get(step.name))
            print(f"{step.name:16}", f"due: {reason}" if reason else f"passed on {passes[step.name].commit}")


def execute(step: Step, packaged: Path) -> bool:
    environment = {
        name: value for name, value in os.environ.items() if name in ALLOWED or not name.startswith(OVERRIDES)
    }
    if step.runs_packages or step == PACKAGES:
        environment["VARVE_PACKAGED"] = str(packaged)
    return subprocess.run([ROOT / ".ci/run", step.name], env=environment, close_fds=False, check=False).returncode == 0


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
    failed = set()
    for step in [] if options.status else selected:
        if (options.steps or release.why_due(step)) and not release.run(step):
            failed.add(step)
    release.report()
    if due := [step.name for step in selected if step in failed or release.why_due(step)]:
        sys.exit(f"failed or still due: {' '.join(due)}")


if __name__ == "__main__":
    main()
