"""The record of the commit on which each release step has passed, and of what has changed since."""

import fcntl
import subprocess
from collections.abc import Iterable
from dataclasses import dataclass
from fnmatch import fnmatch
from pathlib import Path
from typing import TextIO

HEADER = "# Written by `.ci/run release`: the step, the commit on which it passed, and its duration in seconds."


@dataclass(frozen=True)
class Paths:
    """The files that match a pattern in `include` and none in `exclude`. A `*` also matches slashes."""

    include: tuple[str, ...]
    exclude: tuple[str, ...] = ()

    def __contains__(self, path: str) -> bool:
        return any(fnmatch(path, it) for it in self.include) and not any(fnmatch(path, it) for it in self.exclude)


class Repository:
    def __init__(self, root: Path) -> None:
        self.root = root

    def git(self, *arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=self.root, text=True)

    def head(self) -> str:
        return self.git("rev-parse", "--short=12", "HEAD").strip()

    def changes(self, commit: str, inputs: Iterable[Paths]) -> list[str]:
        """The inputs in which the working tree differs from `commit`. An unknown commit counts as a change."""
        try:
            self.git("rev-parse", "--quiet", "--verify", f"{commit}^{{commit}}")
        except subprocess.CalledProcessError:
            return [f"the history, which lacks {commit}"]
        # With rename detection, a file that has moved out of the inputs would be listed only under its new name.
        changed = self.git("diff", "-z", "--name-only", "--no-renames", commit, "--")
        changed += self.git("ls-files", "-z", "--others", "--exclude-standard")
        return [path for path in changed.split("\0") if path and any(path in paths for paths in inputs)]

    def touched(self, since_ns: int, inputs: Iterable[Paths]) -> list[str]:
        """The inputs that were written after that time, even if they have been restored since."""
        files = (path for path in self.git("ls-files", "-z").split("\0") if path and any(path in it for it in inputs))
        return [path for path in files if (self.root / path).lstat().st_ctime_ns > since_ns]


@dataclass(frozen=True)
class Pass:
    commit: str
    seconds: int


def parse(file: TextIO) -> dict[str, Pass]:
    file.seek(0)
    rows = (line.split() for line in file if line.strip() and not line.startswith("#"))
    return {step: Pass(commit, int(seconds)) for step, commit, seconds in rows}


class Record:
    def __init__(self, path: Path) -> None:
        self.path = path

    def read(self) -> dict[str, Pass]:
        with self.path.open("a+") as file:
            fcntl.flock(file, fcntl.LOCK_SH)
            return parse(file)

    def set(self, step: str, result: Pass | None) -> None:
        """Replaces or removes one step's line. Other steps may be running in other processes."""
        with self.path.open("a+") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            passes = {**parse(file), step: result}
            lines = [f"{name:16} {it.commit} {it.seconds}" for name, it in sorted(passes.items()) if it]
            file.truncate(0)
            file.write("\n".join([HEADER, *lines]) + "\n")
