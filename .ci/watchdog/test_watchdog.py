"""Runs the watchdog on programs that exit or hang."""

import subprocess
import unittest
from pathlib import Path

from watchdog import unfinished_tests


def watch(seconds: int, script: str) -> tuple[int, str]:
    command = [str(Path(__file__).with_name("watchdog.py")), str(seconds), "sh", "-c", script]
    # Capturing stderr also waits for every descendant.
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)
    return done.returncode, done.stdout


class Watchdog(unittest.TestCase):
    def test_output_and_status_are_forwarded(self) -> None:
        self.assertEqual(watch(60, "echo a"), (0, "a\n"))
        self.assertEqual(watch(60, "echo a; exit 101"), (101, "a\n"))
        self.assertEqual(watch(60, "kill -9 $$"), (137, ""))

    def test_a_hung_test_is_named_and_its_children_are_killed(self) -> None:
        status, output = watch(3, "sleep 600 & printf 'test a ... ok\\ntest db::b ... '; wait")
        self.assertEqual((status, output.splitlines()[2:]), (1, ["test db::b hung for over 3 s ... FAILED"]))

    def test_output_does_not_hide_a_hang(self) -> None:
        status, output = watch(1, "printf 'test a ... '; while :; do echo tick; sleep 0.1; done")
        self.assertEqual((status, output.splitlines()[-1]), (1, "test a hung for over 1 s ... FAILED"))

    def test_slow_tests_that_finished_are_not_named(self) -> None:
        output = "".join(f"test {name} has been running for over 60 seconds\n" for name in "abc")
        self.assertEqual(unfinished_tests(output + "test a ... ok\ntest c - should panic ... FAILED\n"), ["b"])
