"""Tests which steps are due, and which benchmark results count as regressions."""

import fcntl
import json
import os
import re
import select
import subprocess
import tempfile
import threading
import time
import tomllib
import unittest
from collections.abc import Callable
from contextlib import ExitStack, redirect_stderr, redirect_stdout
from io import StringIO
from itertools import chain, repeat
from pathlib import Path
from unittest import mock

from benchmarks import Costs, Measurement, read_library_run, read_server_runs, regressions
from record import Pass
from release import ROOT, Release, execute
from steps import DRILL, PACKAGES, STEPS, Step

BY_NAME = {step.name: step for step in STEPS}


class Recording(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        packaged = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.release = Release(self.root, packaged, self.execute)
        self.executed: list[str] = []
        self.failing: set[str] = set()
        self.meanwhile: Callable[[], object] = lambda: None
        self.release.repository.git("init", "--quiet")
        self.commit(".ci/release/passed.txt", "server/src/lib.rs", "mvcc/src/lib.rs")
        (self.root / ".ci/release/passed.txt").write_text("")

    def execute(self, step: Step, packaged: Path) -> bool:
        if step == PACKAGES:
            for name in ("packages", "bin", "image", "etcd-image"):
                (packaged / name).mkdir(exist_ok=True)
                (packaged / name / "varve").write_text("release")
        self.executed.append(step.name)
        self.meanwhile()
        return step.name not in self.failing

    def write(self, name: str) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        with (self.root / name).open("a") as file:
            file.write("# a line\n")

    def commit(self, *names: str) -> None:
        for name in names:
            self.write(name)
        git = self.release.repository.git
        git("add", "--all")
        git("-c", "user.name=Test", "-c", "user.email=test@example.com", "commit", "--quiet", "--message=Change")

    def passed(self) -> set[str]:
        return {step.name for step in STEPS if not self.release.why_due(step)}

    def run_steps(self, *names: str) -> None:
        for name in names:
            self.release.run(BY_NAME[name])

    def test_a_change_makes_only_the_steps_that_it_affects_due(self) -> None:
        names = {"packages", "upgrade", "drill_long", "targets", "test"}
        cases = {
            "docs/ARCHITECTURE.md": set(),
            "docs/guide/src/backup.md": {"test"},
            "CHANGELOG.md": {"packages"},
            "docs/guide/src/production.md": {"upgrade", "drill_long", "test"},
            ".ci/install": {"upgrade", "drill_long"},
            "packaging/release": {"packages", "upgrade", "drill_long"},
            "dev/drill/src/main.rs": {"drill_long", "test"},
            "server/tests/it/main.rs": {"test"},
            "wal/tests/it/main.rs": {"test", "targets"},
            "packaging/monitoring/alerts.yml": {"packages", "upgrade", "test"},
            "packaging/varve.service": {"packages", "upgrade"},
            "server/src/lib.rs": names - {"targets"},
            "new crate/src/\u00e9.rs": names,
            ".cargo/config.toml": names,
            "dev/testkit/src/lib.rs": {"test", "targets", "drill_long"},
            ".ci/watchdog/watchdog.py": {"test"},
            "packaging/helm/varve/templates/tests/probe.yaml": {"packages", "upgrade", "test"},
            "mvcc/src/lib.rs": names,
            "Cargo.lock": names,
        }
        for changed, due in cases.items():
            with self.subTest(changed):
                self.run_steps(*sorted(names))
                self.assertEqual(self.passed(), names)
                self.commit(changed)
                self.assertEqual(self.passed(), names - due)

    def test_a_change_to_the_drill_makes_only_the_steps_that_run_it_due(self) -> None:
        names = {"packages", "cluster_long", "drill_long", "requests_long"}
        cases = {
            "dev/drill/src/main.rs": {"drill_long", "requests_long"},
            "dev/drill/src/compare/audit.rs": {"requests_long"},
            "dev/features/src/lib.rs": {"cluster_long"},
        }
        for changed, due in cases.items():
            with self.subTest(changed):
                self.run_steps(*sorted(names))
                self.commit(changed)
                self.assertEqual(self.passed(), names - due)

    def test_build_settings_make_the_benchmarks_due(self) -> None:
        for changed in (".cargo/config.toml", "benches/Cargo.toml"):
            with self.subTest(changed):
                self.run_steps("packages", "bench_library", "bench_server")
                self.commit(changed)
                self.assertEqual(self.passed() - {"packages"}, set())

    def test_a_step_depends_on_all_of_its_harness(self) -> None:
        cases = {
            "dev/testkit/src/lib.rs": ["requests_long", "bench_server", "kine", "helm_long", "examples"],
            "dev/xtask/src/main.rs": ["examples", "kine", "helm_long"],
            "docs/guide/src/embedding.md": ["examples"],
            "packaging/monitoring/alerts.yml": ["helm_long"],
            "dev/released/7470a41/varve-0.2.0.tgz": ["helm_long"],
            "benches/db/cgroup.rs": ["bench_server"],
            ".ci/watchdog/watchdog.py": ["test_slow", "test_lsm", "cluster_long", "sim"],
        }
        for path, names in cases.items():
            with self.subTest(path):
                self.assertEqual([name for name in names if any(path in it for it in BY_NAME[name].inputs)], names)

    def test_a_failure_removes_an_earlier_pass(self) -> None:
        self.run_steps("sim", "targets")
        self.failing = {"sim"}
        self.run_steps("sim")
        self.assertEqual(self.passed(), {"targets"})

    def test_restoring_the_record_does_not_hide_a_failure(self) -> None:
        self.run_steps("sim")
        self.commit()
        self.failing = {"sim"}
        self.run_steps("sim")
        self.release.repository.git("checkout", "--quiet", ".")
        self.assertEqual(self.passed(), set())
        self.failing = set()
        self.run_steps("sim")
        self.assertEqual(self.passed(), {"sim"})

    def test_a_second_run_of_a_step_says_that_it_waits_for_the_first(self) -> None:
        second = threading.Thread(target=self.run_steps, args=["sim"])
        reader, writer = os.pipe()

        def start_second() -> None:
            self.meanwhile = lambda: self.failing.add("sim")
            second.start()
            self.assertTrue(select.select([reader], [], [], 60)[0])
            self.assertIn(b"waiting for", os.read(reader, 1000))
            self.assertEqual(self.executed, ["sim"])

        self.meanwhile = start_second
        with open(reader), open(writer, "w") as pipe, redirect_stderr(pipe):
            self.run_steps("sim")
            second.join()
        self.assertEqual((self.executed, self.passed()), (["sim", "sim"], set()))

    def test_the_report_reads_the_record_once(self) -> None:
        reads = chain([{}], repeat({"sim": Pass(self.release.repository.head(), 1)}))
        with mock.patch.object(self.release.record, "read", side_effect=reads), redirect_stdout(StringIO()) as output:
            self.release.report()
        self.assertNotIn("passed on", output.getvalue())

    def test_missing_packages_are_due_despite_a_pass(self) -> None:
        for name in ("commit", "packages", "bin/varve", "image", "etcd-image"):
            with self.subTest(name):
                self.run_steps("packages")
                self.assertEqual(self.passed(), {"packages"})
                (self.release.packaged / name).rename(self.release.packaged / f"moved-{Path(name).name}")
                self.assertEqual(self.passed(), set())

    def test_a_step_whose_binaries_were_replaced_is_not_recorded(self) -> None:
        self.run_steps("packages")
        self.meanwhile = lambda: (self.release.packaged / "bin/varve").write_text("a debug")
        self.run_steps("upgrade")
        self.assertEqual((self.executed, self.passed()), (["packages", "upgrade"], set()))

    def test_an_edit_to_the_packaging_does_not_discard_a_running_drill(self) -> None:
        self.run_steps("packages")
        self.meanwhile = lambda: self.write("packaging/helm/varve/values.yaml")
        self.run_steps("drill_long")
        self.assertEqual(self.passed(), {"drill_long"})

    def test_a_commit_after_the_build_is_not_recorded_as_tested(self) -> None:
        self.run_steps("packages")
        self.commit("server/src/lib.rs")
        self.assertFalse(self.release.execute_and_record(BY_NAME["drill_long"]))
        self.assertEqual(self.executed, ["packages"])

    def test_outdated_packages_are_due_despite_a_pass_in_another_checkout(self) -> None:
        self.run_steps("packages")
        self.commit("CHANGELOG.md")
        self.release.record.set("packages", Pass(self.release.repository.head(), 1))
        with redirect_stdout(StringIO()) as output:
            self.release.report()
        self.assertRegex(output.getvalue(), "packages +due: this checkout's packages are")

    def test_a_step_inherits_the_lock_but_no_overrides(self) -> None:
        seen = self.release.packaged / "seen"
        script = self.root / ".ci/run"
        script.write_text(f"#!/bin/sh\nexec > {seen}\nenv\nreadlink /proc/$$/fd/*\nexit 0\n")
        script.chmod(0o755)
        self.release.execute = execute
        dropped = ["VARVE_DRILL_SEEDS", "RUSTFLAGS", "RUSTUP_TOOLCHAIN", "CARGO_BUILD_TARGET", "CARGO_TARGET_X_RUNNER"]
        dropped += ["RUSTC", "CFLAGS", *tomllib.loads((ROOT / ".cargo/config.toml").read_text())["env"]]
        variables = dict.fromkeys([*dropped, "CARGO_TARGET_DIR"], "1")
        with mock.patch("release.ROOT", self.root), mock.patch.dict(os.environ, variables):
            self.assertTrue(self.release.run(PACKAGES))
        lines = seen.read_text().splitlines()
        self.assertEqual([name for name in variables if f"{name}=1" in lines], ["CARGO_TARGET_DIR"])
        self.assertIn(str(self.release.packaged.resolve() / "lock"), lines)

    def test_a_leftover_process_does_not_keep_the_lock(self) -> None:
        with ExitStack() as leftovers:
            self.meanwhile = lambda: leftovers.enter_context(
                subprocess.Popen(["cat"], stdin=subprocess.PIPE, close_fds=False)
            )
            self.run_steps("packages")
            with (self.release.packaged / "lock").open() as lock:
                # This raises BlockingIOError if the lock is held.
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)

    def test_a_page_that_the_drill_includes_is_its_input(self) -> None:
        sources = (file for file in (ROOT / "dev/drill/src").rglob("*.rs"))
        code = "".join(file.read_text().partition("#[cfg(test)]\nmod tests {")[0] for file in sources)
        included = re.findall(r'include_str!\("[./]+(docs/[^"]+)', code)
        self.assertTrue(included)
        self.assertEqual([page for page in included if page not in DRILL], [])

    def test_uncommitted_code_is_never_recorded(self) -> None:
        self.meanwhile = lambda: self.write("mvcc/src/new.rs")
        self.run_steps("sim", "targets")
        self.assertEqual((self.executed, self.release.record.read()), (["sim"], {}))

    def test_a_reverted_edit_is_noticed(self) -> None:
        def edit_and_revert() -> None:
            # File times come from a coarser clock.
            time.sleep(0.05)
            self.write("mvcc/src/lib.rs")
            self.release.repository.git("checkout", "--quiet", "mvcc")

        self.meanwhile = edit_and_revert
        self.assertFalse(self.release.run(PACKAGES))
        self.assertFalse(self.release.has_packages())

    def test_a_step_that_cannot_run_fails_despite_an_earlier_pass(self) -> None:
        self.run_steps("powercut")
        self.write("packaging/varve.service")
        self.assertFalse(self.release.run(BY_NAME["powercut"]))

    def test_a_pass_on_an_unknown_commit_is_due(self) -> None:
        self.release.record.path.write_text("sim 0123456789ab 1\n")
        self.assertEqual(self.passed(), set())

    def test_packages_are_built_when_they_are_missing_or_outdated(self) -> None:
        self.run_steps("upgrade", "powercut")
        self.commit("server/src/lib.rs")
        self.failing = {"packages"}
        self.run_steps("upgrade")
        self.assertEqual(self.executed, ["packages", "upgrade", "powercut", "packages"])

    def test_a_release_has_every_long_step(self) -> None:
        lists = re.findall(r"^(?:long|release)=\(([^)]*)\)", (ROOT / ".ci/run").read_text(), re.MULTILINE)
        self.assertEqual({*" ".join(lists).split(), "installed"}, BY_NAME.keys())
        self.assertIs(STEPS[0], PACKAGES)

    def test_an_unknown_step_is_rejected(self) -> None:
        done = subprocess.run([ROOT / ".ci/run", "release", "upgade"], capture_output=True, text=True, check=False)
        self.assertEqual((done.returncode, "unknown step upgade" in done.stderr), (2, True))


class Regressions(unittest.TestCase):
    CHANGELOG = "# Changelog\n\n## 2\n\n`named` is slower.\n\n## 1\n\n`get` is slower.\n"

    def found(self, row: str, *attempts: list[float]) -> list[str]:
        def measure(attempt: int) -> Measurement:
            return {(row, "time"): [10] * 4}, {(row, "time"): attempts[attempt - 1]}

        return regressions(measure, self.CHANGELOG)

    def test_a_row_must_be_worse_twice(self) -> None:
        slow, fast = [12.0, 12, 12, 9], [11.0, 11, 11, 50]
        self.assertEqual(self.found("get", slow, slow), ["get (time)"])
        self.assertEqual(self.found("get", slow, fast), [])
        self.assertEqual(self.found("get", fast), [])
        self.assertEqual(self.found("named", slow), [])

    def test_missing_results_are_an_error(self) -> None:
        one: Costs = {("get", "time"): [1]}
        with self.assertRaisesRegex(ValueError, "only one release"):
            regressions(lambda _: (one, {}), self.CHANGELOG)
        with self.assertRaisesRegex(ValueError, "no results"):
            regressions(lambda _: ({}, {}), self.CHANGELOG)
        with self.assertRaisesRegex(ValueError, "failed"):
            read_library_run(["row,store,status,time_us", "get,Db,failed,"], {})

    def test_less_throughput_is_worse(self) -> None:
        lines = [
            json.dumps({"workload": "get", "side": side, "metrics": {"Requests/s": rate, "CPU": rate}})
            for side, rate in (("a", 100), ("b", 80))
        ]
        self.assertEqual(regressions(lambda _: read_server_runs(lines), self.CHANGELOG), ["go-client/get (Requests/s)"])
