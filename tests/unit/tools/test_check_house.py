"""The house rules find what they are for, and nothing else."""

from pathlib import Path

import pytest

from tools import check_house

SLASH = "/"  # a path written out here would break the rule that it tests


def breaches(tmp_path: Path, path: str, text: str) -> list[str]:
    """What the rules say of one file with this text."""
    (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / path).write_text(text)
    return [str(breach) for breach in check_house.check_file(tmp_path, path)]


@pytest.mark.parametrize("place", [f"{SLASH}work/main", f"{SLASH}root/.cache", f"{SLASH}home/jane/x"])
def test_a_directory_of_one_machine_is_found(tmp_path: Path, place: str) -> None:
    assert "names a directory of one machine" in breaches(tmp_path, "docs/a.md", f"\nsee {place}\n")[0]
    assert breaches(tmp_path, "docs/a.md", f"see {place} <!-- house: allow-path -->\n") == []


@pytest.mark.parametrize(
    "text", [f"src{SLASH}home/view.py", f"~{SLASH}work/x", f"{SLASH}homework/x", f"tests{SLASH}root/x"]
)
def test_a_relative_path_is_no_breach(tmp_path: Path, text: str) -> None:
    assert breaches(tmp_path, "docs/a.md", text) == []


def test_a_module_without_docstring_is_found(tmp_path: Path) -> None:
    assert "give it a docstring" in breaches(tmp_path, "src/backstay/a.py", "x = 1\n")[0]
    assert breaches(tmp_path, "src/backstay/__init__.py", "") == []


@pytest.mark.parametrize("line", ["from tests.a.test_b import c", "from tests.a import test_b", "import tests.test_b"])
def test_an_import_of_a_test_file_is_found(tmp_path: Path, line: str) -> None:
    assert "imports a test file" in breaches(tmp_path, "tests/test_a.py", f'"""A."""\n{line}\n')[0]
    assert not breaches(tmp_path, "tests/test_a.py", '"""A."""\nfrom tests.support.samples import golden\n')


@pytest.mark.parametrize("call", ["exists()", "is_file()", "is_dir()", "is_symlink()", "glob('*')", "rglob('*')"])
def test_a_question_that_takes_an_error_for_a_missing_file_is_found(tmp_path: Path, call: str) -> None:
    assert "hides errors" in breaches(tmp_path, "src/backstay/a.py", f'"""A."""\npath.{call}\n')[0]
    assert not breaches(tmp_path, "tests/test_a.py", f'"""A."""\npath.{call}\n')
    assert not breaches(
        tmp_path, "src/backstay/a.py", '"""A."""\nfile_status.exists(path), file_status.glob(path, "*")\n'
    )


def test_a_generated_file_may_be_long(tmp_path: Path) -> None:
    lines = "x = 1\n" * 1000
    assert breaches(tmp_path, "src/backstay/a.py", f'"""Made by tools/a.py: do not edit."""\n{lines}') == []
    assert "split it" in breaches(tmp_path, "src/backstay/a.py", f'"""Numbers."""\n{lines}')[0]


def test_printing_is_for_the_command_line(tmp_path: Path) -> None:
    text = '"""Something."""\nprint(1)\n'
    assert breaches(tmp_path, "src/backstay/jobs/a.py", text) == ["src/backstay/jobs/a.py:2: only `cli` prints"]
    assert breaches(tmp_path, "src/backstay/cli/a.py", text) == []
    assert breaches(tmp_path, "tools/a.py", text) == []


@pytest.mark.parametrize(
    "line",
    ['f"sudo mv {old} {new}"', 'f"then run `backstay recover --gone {name}`"', 'f"next: " f"ssh {host} sudo reboot"'],
)
def test_a_value_in_a_suggested_command_is_found(tmp_path: Path, line: str) -> None:
    text = f'"""Something."""\nx = {line}\n'
    assert "`backstay.errors.suggest` quotes it" in breaches(tmp_path, "src/backstay/a.py", text)[0]
    assert breaches(tmp_path, "src/backstay/a.py", text.replace("\nx", "\n# house: allow-command\nx")) != []
    assert breaches(tmp_path, "src/backstay/a.py", text[:-1] + "  # house: allow-command\n") == []


@pytest.mark.parametrize(
    "line", ['f"`backstay list` shows {name}"', 'f"run `{command}`"', 'suggest("sudo mv {}", old)']
)
def test_a_command_without_a_value_is_no_breach(tmp_path: Path, line: str) -> None:
    assert breaches(tmp_path, "src/backstay/a.py", f'"""Something."""\nx = {line}\n') == []


def test_a_very_long_file_is_refused(tmp_path: Path) -> None:
    head = '"""Something."""\n'
    assert breaches(tmp_path, "src/backstay/a.py", head + "\n" * 699) == []
    assert "701 lines, at most 700" in breaches(tmp_path, "src/backstay/a.py", head + "\n" * 700)[0]
    assert breaches(tmp_path, "tests/a.py", head + "\n" * 590) == []


def test_a_lock_names_no_registry(tmp_path: Path) -> None:
    assert "must not name a registry" in breaches(tmp_path, "a.lock", "--index-url something\n")[0]
    assert breaches(tmp_path, "a.lock", "click==8.2 \\\n    --hash=sha256:00\n") == []


def test_this_project_is_checked_file_by_file() -> None:
    files = check_house.project_files(check_house.ROOT)
    assert "tools/check_house.py" in files
    assert not any(name.startswith((".venv", ".git/")) for name in files)


def test_a_definition_that_nothing_names_is_found(tmp_path: Path) -> None:
    sources = {
        "used.py": 'def used():\n    """`forgotten` is only told of."""\n\n\ndef forgotten():\n    return forgotten()\n',
        "user.py": "import click\nfrom backstay.used import used\n\nTABLE = 'backstay.user:Tool'\n\n\n"
        "class Tool(click.Command):\n    def invoke(self):\n        used()\n",
        "door.py": "def open_it():  # used by: programs\n    ...\n",
    }
    files = [f"src/backstay/{name}" for name in sources]
    (tmp_path / "src" / "backstay").mkdir(parents=True)
    for path, text in zip(files, sources.values(), strict=True):
        (tmp_path / path).write_text(text)
    (breach,) = check_house.check_unnamed(tmp_path, files)
    assert (breach.path, breach.line) == ("src/backstay/used.py", 5)


def circles(tmp_path: Path, **modules: str) -> list[str]:
    """What the rules say of the imports of these modules."""
    (tmp_path / "src/backstay").mkdir(parents=True)
    for name, text in modules.items():
        (tmp_path / f"src/backstay/{name}.py").write_text(text)
    files = [f"src/backstay/{name}.py" for name in modules]
    return [str(breach) for breach in check_house.check_circles(tmp_path, files)]


def test_a_circle_of_imports_is_named_also_when_a_function_hides_it(tmp_path: Path) -> None:
    late = "def f():\n    from backstay import a\n"
    found = circles(tmp_path, a="from backstay.b import g\n", b="import backstay.c\n", c=late, d="import backstay.a\n")
    assert len(found) == 1
    assert "a circle of imports: backstay." in found[0]
    assert all(f"backstay.{name}" in found[0] for name in "abc")


def test_a_cycle_through_a_lazy_import_is_refused(tmp_path: Path) -> None:
    assert len(circles(tmp_path, a="from backstay import b\n", b="lazy from backstay.a import A\n")) == 1


@pytest.mark.parametrize(
    ("code", "is_circle"),
    [
        ("use super::a::A;", True),
        ("use crate::wire::{\n    c::{C as D, E},\n    a::{self, A},\n};", True),
        ("use crate::wire::Exported;", True),
        ("fn f<'a>(c: &'a char) { if *c == '\"' { super::a::g::<u8>(); } }", True),
        ("mod inner { use super::super::a; }", True),
        ("mod inner { use super::a; }", False),
        ("#[cfg(test)]\nmod tests { fn f() { crate::wire::a::g(); } }", False),
        ("#[cfg(test)]\nmod tests { fn f() {} }\nuse super::a::*;", True),
        ('// super::a\nconst T: &str = "super::a {";', False),
        ("pub(in crate::wire) fn f() { std::a::g(); }", False),
    ],
)
def test_a_circle_in_rust_is_refused(tmp_path: Path, code: str, is_circle: bool) -> None:
    sources = {"mod": "mod a;\nmod b;\nmod c;\npub use a::Exported;", "a": "use super::b::B;", "b": code, "c": ""}
    files = {f"native/src/wire/{name}.rs": text for name, text in sources.items()}
    (tmp_path / "native/src/wire").mkdir(parents=True)
    for path, text in files.items():
        (tmp_path / path).write_text(text)
    assert bool(list(check_house.check_circles(tmp_path, list(files)))) == is_circle
