#!/usr/bin/env python3
"""watchdog.py SECONDS PROGRAM [ARGUMENT...]: runs `cargo test` or a test executable, and names the tests that hang.

If no test finishes for SECONDS, the program is killed with its descendants. The test harness announces a test when it
starts (on one thread) or after 60 s (on several), so use a longer limit than that.
"""

import contextlib
import os
import re
import select
import signal
import subprocess
import sys
import time
from pathlib import Path

# A test's child process can print between the name and the result.
RESULT = re.compile(rb"^(?:test .+ \.\.\. )?(?:ok|FAILED|ignored.*)\n", re.MULTILINE)


def unfinished_tests(output: str) -> list[str]:
    started = re.findall(r"^test (.+?)(?: - should panic)? (?:has been running for over|\.\.\. )", output, re.MULTILINE)
    finished = re.findall(r"^test (.+?)(?: - should panic)? \.\.\. (?:ok|FAILED|ignored)", output, re.MULTILINE)
    return sorted(set(started) - set(finished))


def kill_tree(pid: int) -> None:
    children = []
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            if int(stat.read_bytes().rpartition(b")")[2].split()[1]) == pid:
                children.append(int(stat.parent.name))
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, signal.SIGKILL)
    for child in children:
        kill_tree(child)


def run(limit: float, command: list[str]) -> int:
    with subprocess.Popen(command, stdout=subprocess.PIPE, bufsize=0) as process:
        assert process.stdout
        output, last_result = bytearray(), time.monotonic()
        while True:
            # A leaked child may keep the pipe open after the program has exited.
            has_exited = process.poll() is not None
            if select.select([process.stdout], [], [], 0.1)[0] and (chunk := process.stdout.read(1 << 16)):
                sys.stdout.buffer.write(chunk)
                sys.stdout.buffer.flush()
                line_start = output.rfind(b"\n") + 1
                output += chunk
                if RESULT.search(output, line_start):
                    last_result = time.monotonic()
            elif has_exited:
                return process.returncode if process.returncode >= 0 else 128 - process.returncode
            else:
                time.sleep(0.01)
            if time.monotonic() - last_result > limit:
                break
        kill_tree(process.pid)
    for name in unfinished_tests(output.decode(errors="replace")) or command[:1]:
        print(f"\ntest {name} hung for over {limit:g} s ... FAILED")
    return 1


if __name__ == "__main__":
    sys.exit(run(float(sys.argv[1]), sys.argv[2:]))
