"""The catalogue contains every finding, regardless of which checks a process has imported."""

import importlib
import pkgutil
import subprocess
import sys
from pathlib import Path

import backstay
from backstay import findings
from backstay.backups.companions.paths import LAYOUTS
from backstay.errors.findings import Alert, FindingKind, Route
from backstay.findings.catalogue import catalogue, route_of


def test_every_declaration_is_in_the_catalogue_under_a_code_of_its_own() -> None:
    modules = [
        importlib.import_module(f"backstay.findings.{each.name}") for each in pkgutil.iter_modules(findings.__path__)
    ]
    declared = [value for module in modules for value in vars(module).values() if isinstance(value, FindingKind)]
    assert sorted(kind.code for kind in declared) == sorted(catalogue())


def test_findings_are_declared_nowhere_else() -> None:
    source = Path(backstay.__file__).parent
    declaring = {path.parent for path in source.rglob("*.py") if "FindingKind(" in path.read_text()}
    assert declaring == {source / "findings"}


def test_the_route_of_a_stored_problem_is_known_without_importing_its_check() -> None:
    program = "from backstay.findings.catalogue import route_of; print(route_of('history-break').alert)"
    assert subprocess.check_output([sys.executable, "-c", program], text=True).strip() == str(Alert.BREAKS)


def test_an_error_has_the_default_route() -> None:
    assert route_of("storage-unreachable") == Route()


def test_the_advice_for_missing_control_plane_files_lists_every_installation() -> None:
    *others, last = LAYOUTS
    assert any(kind.remedy.endswith(f"{', '.join(others)} and {last}") for kind in catalogue().values())
