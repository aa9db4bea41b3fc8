"""The test suites: the folders, the command and the limits of each. tests/README.md has the same table.

The folder of a test decides its suite. `suites_of` has the exceptions.
"""

from collections.abc import Set
from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class Suite:
    """`make NAME` runs the tests in these folders of `tests/`.

    `budget_minutes` is for the whole suite on two idle cores, and None if it has no budget. `limit_seconds` is for one test,
    unless the test has a limit of its own. `peers` are the only ones that its tests may use, and None means all.
    """

    name: str
    folders: tuple[str, ...]
    budget_minutes: int | None = None
    limit_seconds: int = 300
    peers: tuple[str, ...] | None = None

    @property
    def command(self) -> str:
        """What a person types."""
        return f"make {self.name}"


TEST = Suite(
    name="test",
    folders=("cli", "contract", "smoke", "unit"),
    budget_minutes=3,
    peers=("newest", "age", "promtool"),
)
INTEGRATION = Suite(
    name="test-integration",
    folders=(
        "compat", "corrupt", "crash", "docs", "fault", "formats", "linearizability", "model", "parity", "storage",
    ),
    budget_minutes=15,
    limit_seconds=900,
)  # fmt: skip
EXTENDED = Suite(name="test-extended", folders=(), budget_minutes=45, limit_seconds=900)
"""The tests of the two suites above that are too expensive for CI."""
RECOVERY = Suite(
    name="test-recovery", folders=("game_day", "outages", "recovery"), budget_minutes=75, limit_seconds=900
)
SOAK = Suite(name="soak", folders=("soak",), limit_seconds=900)
ENDURANCE = Suite(name="test-endurance", folders=("endurance",), limit_seconds=6 * 3600)
LABS = Suite(name="labs", folders=("labs",))
KUBERNETES = Suite(name="test-kubernetes", folders=("kubernetes",))
CLUSTER = Suite(name="test-cluster", folders=("cluster",), limit_seconds=3600)
RELEASE = Suite(name="test-release", folders=("release",))

SUITES = {
    suite.name: suite
    for suite in (TEST, INTEGRATION, EXTENDED, RECOVERY, SOAK, ENDURANCE, LABS, KUBERNETES, CLUSTER, RELEASE)
}
BY_FOLDER = {folder: suite for suite in SUITES.values() for folder in suite.folders}
MAIN_SUITES = (TEST, INTEGRATION, EXTENDED, RECOVERY)
"""They need neither root nor hours. pytest without `--suite` runs their tests."""
SLOW = "pytest.mark.slow"
EVERY_RELEASE = "formats"
"""The folder whose tests run on the older releases of etcd in `make test-extended`, instead of only in `make soak`."""


def suites_of(folder: str, markers: Set[str]) -> tuple[Suite, ...]:
    """The suites that run a test with these markers in this folder of `tests/`; its own suite is the first."""
    suite = BY_FOLDER[folder]
    if suite in MAIN_SUITES and ("soak" in markers or ("older_etcd" in markers and folder != EVERY_RELEASE)):
        return (SOAK,)
    if suite in (TEST, INTEGRATION) and markers & {"extended", "older_etcd"}:
        return (EXTENDED,)
    if suite is TEST and "slow" in markers:
        return (INTEGRATION,)
    if suite in (RECOVERY, LABS) and "integration" in markers:
        return (suite, INTEGRATION)
    return (suite,)


def folders_to_search(suite: Suite) -> set[str]:
    """The folders that can have a test of `suite`."""
    others = {SOAK: MAIN_SUITES, INTEGRATION: (TEST, RECOVERY, LABS), EXTENDED: (TEST, INTEGRATION)}.get(suite, ())
    return {folder for each in (suite, *others) for folder in each.folders}


def may_have_tests(suite: Suite, folder: str, source: str) -> bool:
    """Whether a file with this source can have a test of `suite`. Each worker would need seconds to import the others."""
    if suite is EXTENDED:
        return folder == EVERY_RELEASE or "pytest.mark.extended" in source
    if suite is not INTEGRATION or folder in INTEGRATION.folders:
        return True
    return SLOW in source if folder in TEST.folders else "integration" in source
