"""The page about an etcd inside a test keeps its word: its code is run as it stands there."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
_PYTHON = re.compile(r"^```python\n(.*?)^```$", re.DOTALL | re.MULTILINE)
BLOCKS = _PYTHON.findall((ROOT / "docs/guide/testing.md").read_text())

pytest_plugins = ["pytester"]


def test_the_tests_of_the_page_pass(pytester: pytest.Pytester) -> None:
    blocks = [each for each in BLOCKS if "def test_" in each]
    pytester.makepyfile(**{f"test_page_{number}": block for number, block in enumerate(blocks)})
    count = sum(each.count("def test_") for each in blocks)
    assert count >= 4
    pytester.runpytest_subprocess("-W", "error").assert_outcomes(passed=count)


def test_the_program_of_the_page_runs() -> None:
    (program,) = (each for each in BLOCKS if "def test_" not in each)
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 0, done.stderr
    assert "ETCDCTL_ENDPOINTS" in done.stdout


def test_a_session_that_uses_no_fixture_does_not_import_the_server(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(
        """
        import sys

        def test_imports():
            assert "backstay.testing.pytest_plugin" in sys.modules
            assert "backstay.testing.etcd" not in sys.modules
        """
    )
    pytester.runpytest_subprocess().assert_outcomes(passed=1)
