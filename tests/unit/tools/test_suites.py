"""Every test is in a suite, each suite has its command, and the soak ends when its time is over."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tools.run_tests import SCHEDULING
from tools.suites import (
    BY_FOLDER,
    EXTENDED,
    INTEGRATION,
    LABS,
    RECOVERY,
    SOAK,
    SUITES,
    TEST,
    Suite,
    folders_to_search,
    suites_of,
)

ROOT = Path(__file__).parents[3]
PAGE = (ROOT / "tests/README.md").read_text()
CONFIGURATION = """\
[pytest]
addopts = -p tests.support.harness.suite_selection -p no:backstay -p no:cacheprovider --import-mode=importlib
"""
TWENTY_CASES = """
import pytest

@pytest.mark.parametrize("case", range(20))
def test_case(case):
    pass
"""


def test_every_folder_with_tests_is_in_a_suite_and_in_the_page_about_tests() -> None:
    with_tests = {path.relative_to(ROOT / "tests").parts[0] for path in (ROOT / "tests").rglob("test_*.py")}
    assert with_tests == BY_FOLDER.keys()
    documented = dict(re.findall(r"^\| `tests/(\w+)` \| `([\w-]+)` \|", PAGE, re.MULTILINE))
    assert documented == {folder: suite.name for folder, suite in BY_FOLDER.items()}


@pytest.mark.parametrize("suite", SUITES.values(), ids=SUITES)
def test_a_suite_has_its_command_and_something_runs_it(suite: Suite) -> None:
    assert suite in SCHEDULING
    recipe = subprocess.run(["make", "--dry-run", suite.name], cwd=ROOT, capture_output=True, text=True, check=True)
    assert f"tools.run_tests {suite.name} --" in recipe.stdout
    callers = "".join(path.read_text() for path in (ROOT / ".ci/run", *ROOT.glob(".github/workflows/*.yml")))
    assert re.search(rf"^[^#\n]*(make |target: (\[.*)?){suite.name}(?![\w-])", callers, re.MULTILINE)
    if suite.budget_minutes is not None:
        assert re.search(rf"^\| `{suite.command}` \|.*\| {suite.budget_minutes} \|$", PAGE, re.MULTILINE)


@pytest.mark.parametrize(
    ("folder", "markers", "suites"),
    [
        ("unit", set(), (TEST,)),
        ("unit", {"slow"}, (INTEGRATION,)),
        ("unit", {"slow", "soak"}, (SOAK,)),
        ("unit", {"soak"}, (SOAK,)),
        ("unit", {"slow", "extended"}, (EXTENDED,)),
        ("compat", {"extended"}, (EXTENDED,)),
        ("compat", {"extended", "soak"}, (SOAK,)),
        ("compat", {"older_etcd"}, (SOAK,)),
        ("formats", {"older_etcd"}, (EXTENDED,)),
        ("formats", {"soak"}, (SOAK,)),
        ("recovery", set(), (RECOVERY,)),
        ("recovery", {"integration"}, (RECOVERY, INTEGRATION)),
        ("recovery", {"integration", "older_etcd"}, (SOAK,)),
        ("labs", {"older_etcd"}, (LABS,)),
        ("labs", {"integration"}, (LABS, INTEGRATION)),
    ],
)
def test_the_folder_and_the_markers_decide_the_suite(folder: str, markers: set[str], suites: tuple[Suite, ...]) -> None:
    assert suites_of(folder, markers) == suites
    assert all(folder in folders_to_search(suite) for suite in suites)


def run_pytest(project: Path, files: dict[str, str], *options: str) -> subprocess.CompletedProcess[str]:
    """Run pytest with our plugin on a project that has only these files."""
    shutil.rmtree(project / "tests", ignore_errors=True)
    for name, text in {"pytest.ini": CONFIGURATION, **files}.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    command = [sys.executable, "-m", "pytest", "-v", "-c", project / "pytest.ini", project / "tests", *options]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


@pytest.mark.slow
@pytest.mark.parametrize(("suite", "test"), [("test", "test_fast"), ("test-integration", "test_slow")])
def test_a_slow_test_moves_to_the_integration_suite(suite: str, test: str, tmp_path: Path) -> None:
    text = "import pytest\ndef test_fast(): pass\n@pytest.mark.slow\ndef test_slow(): pass"
    done = run_pytest(tmp_path, {"tests/unit/test_it.py": text}, f"--suite={suite}")
    assert re.findall(r"::(\w+) PASSED", done.stdout) == [test]


@pytest.mark.slow
@pytest.mark.parametrize(("suite", "cases"), [("test-integration", range(2)), ("test-extended", range(2, 20))])
def test_only_the_first_cases_of_an_extended_test_stay_in_ci(suite: str, cases: range, tmp_path: Path) -> None:
    text = TWENTY_CASES.replace("def test_case", "@pytest.mark.extended(after=2)\ndef test_case")
    done = run_pytest(tmp_path, {"tests/compat/test_it.py": text}, f"--suite={suite}")
    assert re.findall(r"test_case\[(\d+)\] PASSED", done.stdout) == list(map(str, cases))


@pytest.mark.slow
def test_the_seed_decides_where_the_soak_begins(tmp_path: Path) -> None:
    def order(seed: int) -> list[int]:
        done = run_pytest(tmp_path, {"tests/soak/test_cases.py": TWENTY_CASES}, "--suite=soak", f"--seed={seed}")
        return [int(case) for case in re.findall(r"test_case\[(\d+)\] PASSED", done.stdout)]

    first = order(1)
    assert sorted(first) == list(range(20))
    assert order(1) == first != order(2)


@pytest.mark.slow
def test_the_soak_starts_no_test_after_its_time(tmp_path: Path) -> None:
    done = run_pytest(tmp_path, {"tests/soak/test_cases.py": TWENTY_CASES}, "--suite=soak", "--minutes=0")
    assert "the time allowed 0 of 20 tests" in done.stdout
    assert "PASSED" not in done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("workers", ["-n0", "-n2"])
def test_a_soak_whose_time_is_over_names_the_range_that_is_left(workers: str, tmp_path: Path) -> None:
    options = ("--suite=soak", "--seed=4", "--cases=6-", "--minutes=0", workers)
    done = run_pytest(tmp_path, {"tests/soak/test_cases.py": TWENTY_CASES}, *options)
    assert "`make soak SEED=4 CASES=6-20` continues this run" in done.stdout


@pytest.mark.slow
def test_the_ranges_of_a_soak_have_each_case_once(tmp_path: Path) -> None:
    def cases(numbers: str) -> list[int]:
        done = run_pytest(tmp_path, {"tests/soak/test_cases.py": TWENTY_CASES}, "--suite=soak", f"--cases={numbers}")
        return [int(case) for case in re.findall(r"test_case\[(\d+)\] PASSED", done.stdout)]

    parts = [cases(numbers) for numbers in ("1-7", "8", "9-")]
    assert [len(part) for part in parts] == [7, 1, 12]
    assert sorted(case for part in parts for case in part) == list(range(20))


def test_a_range_that_ends_before_it_begins_is_refused(tmp_path: Path) -> None:
    done = run_pytest(tmp_path, {"tests/soak/test_cases.py": TWENTY_CASES}, "--suite=soak", "--cases=9-3")
    assert "'9-3' is no range" in done.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "refusal"),
    [
        ("tests/other/test_it.py", "def test_it(): pass", "is in no suite"),
        ("tests/unit/test_it.py", "import pytest\n@pytest.mark.timeout(0)\ndef test_it(): pass", "has no time limit"),
        (
            "tests/unit/test_it.py",
            "from tests.support.harness import peers\ndef test_it(): peers.tool('minio')",
            "does not install minio",
        ),
    ],
    ids=["no suite", "no limit", "another peer"],
)
def test_a_test_that_would_escape_its_suite_fails(name: str, text: str, refusal: str, tmp_path: Path) -> None:
    done = run_pytest(tmp_path, {name: text}, "--suite=test")
    assert done.returncode != 0
    assert refusal in done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("has_failed", [False, True])
def test_the_directory_of_a_fixture_ends_with_it_unless_a_test_has_failed(has_failed: bool, tmp_path: Path) -> None:
    first = f"""
import pytest

@pytest.fixture(scope="module")
def server(tmp_path_factory):
    directory = tmp_path_factory.mktemp("server")
    yield
    (directory / "log").write_text("stopped")

def test_first(server):
    assert not {has_failed}
"""
    second = f"""
def test_second(tmp_path_factory):
    assert (tmp_path_factory.getbasetemp() / "server0" / "log").exists() is {has_failed}
"""
    files = {"tests/unit/test_first.py": first, "tests/unit/test_second.py": second}
    done = run_pytest(tmp_path, files, "-p", "tests.support.harness.fixture_directories", f"--basetemp={tmp_path}/base")
    assert ("1 failed, 1 passed in" if has_failed else "2 passed in") in done.stdout
