"""Tests that a step of `.ci/run` sees nothing that another run left behind. Its programs are stubs."""

import os
import runpy
import shutil
import subprocess
import tempfile
import unittest
from argparse import Namespace
from pathlib import Path
from unittest import mock

from release import ROOT


class Isolation(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.stub(".ci/install", 'echo "${VARVE_ETCD37:-default}" >> seen')
        shutil.copy(ROOT / ".ci/run", self.root / ".ci/run")
        for program in ("stubs/cargo", ".ci/watchdog/watchdog.py", "target/debug/varve", "target/debug/varveutl"):
            self.stub(program, "")
        self.write("target/ci-tools/env", "export VARVE_ETCD37=earlier\n")

    def write(self, name: str, text: str) -> Path:
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def stub(self, name: str, script: str) -> None:
        self.write(name, f"#!/bin/sh\n{script}\n").chmod(0o755)

    def passes(self, step: str, **variables: str) -> bool:
        environment = {"PATH": f"{self.root}/stubs:{os.environ['PATH']}", **variables}
        return subprocess.run([self.root / ".ci/run", step], env=environment, capture_output=True, check=False).returncode == 0

    def test_only_the_caller_overrides_a_prerequisite(self) -> None:
        self.write("target/ci-tools/test.log", "test services::limits::concurrency::archive::hash_exchange::stop::restore::\n")
        self.assertTrue(self.passes("test_lsm"))
        self.assertTrue(self.passes("test_lsm", VARVE_ETCD37="mine"))
        self.assertEqual((self.root / "seen").read_text().split(), ["default", "default", "mine", "mine"])

    def test_a_concurrent_run_leaves_the_binaries_of_a_release_alone(self) -> None:
        meanwhile = 'VARVE_PACKAGED= timeout 60 .ci/run drill && grep packaged "$2"'
        self.stub("target/debug/varve-drill", f'[ -z "$VARVE_PACKAGED" ] || {{ {meanwhile}; }}')
        for name in ("varve", "varveutl"):
            self.write(f"packaged/bin/{name}", "packaged")
        self.assertTrue(self.passes("drill", VARVE_PACKAGED=str(self.root / "packaged")))
        self.assertEqual(list(self.root.glob("target/ci-tools/bin-*")), [])

    def test_concurrent_runs_of_etcds_suite_start_their_own_servers(self) -> None:
        suite = runpy.run_path(str(ROOT / ".ci/suite"))["Suite"]
        options = {"work": self.root, "release": "v3.6.0", "proxy": False, "last_release": ""}
        (self.root / "v3.6.0/bin").mkdir(parents=True)
        runs = {}
        with mock.patch.dict(suite.__init__.__globals__, build=mock.Mock(), namespaces=mock.Mock()):
            for name in ("packaged", "debug"):
                self.stub(name, f"echo {name}")
                runs[name] = suite(Namespace(server=self.root / name, **options))
        for name, run in runs.items():
            etcd = Path(run.flags[0].removeprefix("--bin-dir="), "etcd")
            self.assertEqual(subprocess.check_output([etcd], text=True).strip(), name)

    def suite_status(self, first: str, second: str) -> object:
        """Runs `.ci/suite` on TestB, which passes, and on TestA, whose two attempts are these commands."""
        main = runpy.run_path(str(ROOT / ".ci/suite"))["main"]
        self.stub("stubs/ip", "")
        self.stub("v3.6.0/common.test", f"""result() {{ echo "--- $1: Test$2 (0s)"; }}
            case $* in *TestB*) result "$B" B; exit ;; esac
            if rm tried; then {second}; else touch tried; {first}; fi""")
        (self.root / "tried").unlink(missing_ok=True)
        with (
            mock.patch.dict(main.__globals__, build=lambda *_: self.root, namespaces=list, known_failures=dict),
            mock.patch("sys.argv", ["suite", f"--work={self.root}", "--release=v3.6.0", "TestA", "TestB"]),
            mock.patch.dict(os.environ, PATH=f"{self.root}/stubs:{os.environ['PATH']}", B=os.environ.get("B", "PASS")),
            self.assertRaises(SystemExit) as stopped,
        ):
            main()
        return stopped.exception.code

    def test_etcds_suite_needs_a_pass_and_a_clean_exit(self) -> None:
        self.assertEqual(self.suite_status("result PASS A", "exit 1"), 0)
        self.assertEqual(list(self.root.glob("v3.6.0/run-*")), [])
        self.assertEqual(self.suite_status("result PASS A; exit 1", "result PASS A; exit 1"), 1)
        self.assertEqual(self.suite_status("result FAIL A", "result SKIP A"), 1)
        with mock.patch.dict(os.environ, B="SKIP"):
            self.assertEqual(self.suite_status("result SKIP A", "exit 1"), 1)

    def test_etcds_suite_keeps_the_log_of_a_failed_attempt(self) -> None:
        self.assertEqual(self.suite_status("result FAIL A", "result PASS A"), 0)
        [log] = self.root.glob("v3.6.0/run-*/TestA.log")
        self.assertIn("--- FAIL: TestA", log.read_text())

    def test_a_remedy_must_be_in_the_log_of_this_run(self) -> None:
        self.write("dev/drill/remedies/restore_1.json", "")
        self.stub("target/debug/varve-drill", 'mkdir -p "$4/$$" && echo "remedy: $REMEDY" > "$4/$$/drill.log"')
        self.assertTrue(self.passes("drill_remedies", REMEDY="restore"))
        self.assertFalse(self.passes("drill_remedies", REMEDY="none"))
