"""The steps of a release, and the files whose change makes each of them due again."""

from dataclasses import dataclass

from record import Paths

NOT_SHIPPED = ("*.md", "docs/*", ".ci/*", ".github/*", "dev/*", "benches/*", "packaging/*")
TESTS = ("*/tests/*", "*/tests.rs", "*/benches/*", "*/examples/*")
ABOVE_STORAGE = ("client/*", "internal/*", "raft/*", "raftnode/*", "server/*", "tls/*", "tools/*", "v2store/*", "wire/*")

# These list what does not count, so that a new directory does.
PROGRAMS = Paths(("*",), NOT_SHIPPED + TESTS)
STORAGE = Paths(("*",), NOT_SHIPPED + TESTS + ABOVE_STORAGE)
PACKAGING = Paths(("packaging/*", "dev/manual/*"), ("*.md", "packaging/installed/*", "packaging/test*", "*_test.py"))


@dataclass(frozen=True)
class Step:
    """A step of `.ci/run`. Unless it runs the packages' binaries, it needs Cargo or a special build."""

    name: str
    inputs: tuple[Paths, ...]
    runs_packages: bool


def on_packages(name: str, *inputs: Paths) -> Step:
    return Step(name, (PROGRAMS, only("packaging/release"), *inputs), runs_packages=True)


def on_source(name: str, *inputs: Paths) -> Step:
    return Step(name, inputs, runs_packages=False)


def only(*patterns: str) -> Paths:
    return Paths(patterns, ("*.md",))


def pages(*names: str) -> Paths:
    """The guide's pages whose commands a step runs."""
    return Paths(tuple(f"docs/guide/src/{name}.md" for name in names))


# A harness counts as a whole directory, with the crates that it uses. Only the exceptions are single files.
TESTKIT = "dev/testkit/*"
WATCHDOG = ".ci/watchdog/*"
SUITES = only(*TESTS, "benches/*", "dev/*", "packaging/monitoring/*", WATCHDOG)
# The drill is a separate program, which the cluster tests do not run.
CLUSTER_SUITES = Paths(SUITES.include, (*SUITES.exclude, "dev/drill/*"))
STORAGE_AND_TESTS = (Paths(("*",), NOT_SHIPPED + ABOVE_STORAGE), only(TESTKIT))
DRILL = Paths(("dev/drill/*", TESTKIT, *pages("production", "reference/varve").include), ("*/README.md",))
# Only plans that consist of requests reach the comparison.
OPERATOR_DRILL = Paths(DRILL.include, (*DRILL.exclude, "dev/drill/src/compare*", "dev/drill/comparisons/*"))
CROSS_BUILD = only(".ci/check-target", ".ci/sysroot", ".ci/cross-cargo")
WINE = only(".ci/wine", ".ci/sysroot", ".ci/cross-cargo", "dev/released/*")
BENCHMARKS = only(".ci/release/benchmarks.py", "benches/*", TESTKIT)
PAGE_RUNNER = Paths(("dev/xtask/*", TESTKIT), ("dev/xtask/src/tidy*",))
CHART = Paths(("packaging/*", "dev/released/*"), ("*.md", "packaging/installed/*"))
CRATE_PAGES = Paths(("*/README.md",), ("docs/*", "dev/*", "benches/*"))
# It names the previous release.
PREVIOUS = only(".ci/install")
PACKAGES = on_source("packages", PROGRAMS, PACKAGING, Paths(("README.md", "CHANGELOG.md")))

STEPS = [
    PACKAGES,
    on_packages("installed", PACKAGING, pages("*"), Paths(("packaging/installed/*",), ("*/upgrade.py", "*/ledger.py"))),
    on_packages("upgrade", PACKAGING, PREVIOUS, pages("production"), only("packaging/installed/*")),
    on_packages("bench_server", PREVIOUS, BENCHMARKS),
    on_source("bench_library", STORAGE, PREVIOUS, BENCHMARKS),
    on_source("test", PROGRAMS, SUITES, pages("*"), Paths(("*/README.md",))),
    on_source("test_slow", PROGRAMS, SUITES, PREVIOUS, pages("forensics")),
    on_source("test_lsm", PROGRAMS, SUITES),
    on_source("cluster_long", PROGRAMS, CLUSTER_SUITES),
    on_source("examples", PROGRAMS, PAGE_RUNNER, CRATE_PAGES, pages("embedding")),
    on_source("released_programs", PROGRAMS, PAGE_RUNNER, PREVIOUS, Paths(("CHANGELOG.md",))),
    on_packages("suite_long", only(".ci/suite*")),
    on_source("macos", PROGRAMS, SUITES, CROSS_BUILD),
    on_source("sim", PROGRAMS, only("dev/sim/*", WATCHDOG)),
    on_source("wine", *STORAGE_AND_TESTS, WINE),
    on_source("readme_long", PROGRAMS, Paths(("README.md",)), only(".ci/readme", "benches/*", "*/examples/*")),
    on_packages("helm_long", PAGE_RUNNER, pages("helm", "kubernetes"), CHART),
    on_source("kine", PROGRAMS, PAGE_RUNNER, pages("from-kine")),
    on_source("targets", *STORAGE_AND_TESTS, CROSS_BUILD),
    on_source("wine_long", PROGRAMS, *STORAGE_AND_TESTS, WINE, CROSS_BUILD, only("client/examples/*")),
    on_packages("powercut", only("dev/powercut/*")),
    on_packages("drill_remedies", OPERATOR_DRILL),
    on_packages("drill_long", OPERATOR_DRILL, PREVIOUS),
    on_packages("disasters_long", OPERATOR_DRILL),
    on_packages("requests_long", DRILL),
    on_source("robustness_long", PROGRAMS, only(".ci/robustness*")),
]
