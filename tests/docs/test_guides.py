"""The guide keeps its word: every cause has a page, every command parses, and every session prints what its page shows."""

import os
import sys
from contextlib import nullcontext
from pathlib import Path

import click
import pytest

from backstay.cli.app import run
from backstay.cli.commands.explain.etcd_messages import MESSAGES
from backstay.doctor.rules import RULES
from backstay.lab.definition import NAMES
from tests.docs.guide_runner import Session, command_lines, commands_in_sentences, copied_words, difference, sessions
from tests.docs.guide_scenes import SCENES, scene
from tests.support.commands.command_parser import backstay_lines, parse_example
from tests.support.commands.terminal import COLUMNS, pseudo_terminals_here
from tools.failure_pages import BEGIN

DOCS = Path(__file__).parents[2] / "docs"
GUIDE = DOCS / "guide"
COURSE = DOCS / "course.md"
SCREEN_LINES = 40
WIDE = 1000
FAILURES = GUIDE / "failures"
STORIES = tuple(sorted(GUIDE.glob("*.md")))
CAUSES = sorted(FAILURES.glob("*.md"))
PAGES = (*STORIES, *CAUSES)
README = DOCS.parent / "README.md"
REFERENCE = tuple(
    DOCS / "reference" / f"{name}.md" for name in ("best-practices", "recovery", "restores", "runs", "storages")
)
SESSIONS = [session for page in (*PAGES, COURSE) for session in sessions(page)]
PARTS = ("## Symptom", "## Proof", "## Fix", "## Prevention")


def test_every_cause_that_doctor_names_has_a_page_and_no_page_is_left_over() -> None:
    messages = {each.page for each in MESSAGES}
    assert {page.stem for page in FAILURES.glob("*.md")} == {rule.cause for rule in RULES} | messages


@pytest.mark.parametrize("page", CAUSES, ids=lambda page: page.stem)
def test_a_page_says_symptom_proof_fix_and_prevention(page: Path) -> None:
    text = page.read_text()
    assert text.startswith(f"# {page.stem}\n")
    assert [line for line in text.splitlines() if line.startswith("## ")] == list(PARTS)
    assert list(sessions(page)) or BEGIN in text, "show one session that is really run, or the findings of the rules"


@pytest.mark.parametrize("page", [*PAGES, COURSE, README], ids=lambda page: page.stem)
def test_every_command_of_a_page_parses(page: Path) -> None:
    for line in command_lines(page):
        for words in backstay_lines(line):
            parse_example(words)


@pytest.mark.parametrize("page", [*PAGES, *REFERENCE, README], ids=lambda page: page.stem)
def test_every_command_in_a_sentence_that_says_more_than_its_name_parses(page: Path) -> None:
    for line in commands_in_sentences(page):
        for words in backstay_lines(line):
            try:
                parse_example(words)
            except click.exceptions.Exit:
                pass  # --version
            except click.BadParameter as problem:  # NUMBER stands for one
                assert not isinstance(problem, click.MissingParameter), line


def play(session: Session, root: Path, capsys: pytest.CaptureFixture[str], *, on_terminal: bool) -> list[int]:
    """The exit statuses of a session. Its text must be that of the page, which shows either a terminal or a pipe."""
    statuses = []
    with scene(session.scene, root):
        copied: dict[str, str] = {}
        for call in session.calls:
            capsys.readouterr()
            place = root / call.host if call.host else root
            environment = {"BACKSTAY_HOST_ROOT": str(place), "PATH": os.environ["PATH"], "NO_COLOR": "1"}
            if call.line.startswith("cat "):
                sys.stdout.write(Path(call.line.removeprefix("cat ")).read_text())
            else:
                with pseudo_terminals_here(WIDE if session.is_wide else COLUMNS) if on_terminal else nullcontext():
                    statuses.append(run(call.arguments(place, copied), environment))
            printed, said = capsys.readouterr()
            assert "explain unexpected" not in said and "Traceback" not in said, f"$ {call.line}\n{said}"
            if on_terminal == session.on_terminal:
                wrong = difference(call.expected, printed, place)
                assert not wrong, f"$ {call.line}\n{wrong}\n{said}"
            copied |= copied_words(call.expected, printed.replace(str(place), ""))
    return statuses


@pytest.mark.parametrize("session", SESSIONS, ids=lambda session: f"{session.page.stem}-{session.scene}")
def test_a_session_prints_what_its_page_shows(
    session: Session, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert session.scene in SCENES
    play(session, tmp_path / "host", capsys, on_terminal=session.on_terminal)


@pytest.mark.extended
@pytest.mark.parametrize(
    "session",
    [session for session in SESSIONS if not session.on_terminal],
    ids=lambda session: f"{session.page.stem}-{session.scene}",
)
def test_a_session_has_the_same_exit_statuses_on_a_terminal(
    session: Session, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    statuses = play(session, tmp_path / "host", capsys, on_terminal=False)
    (tmp_path / "pty").mkdir()
    assert play(session, tmp_path / "pty/host", capsys, on_terminal=True) == statuses


def test_the_course_has_twelve_sections_of_one_screen_and_each_lab() -> None:
    _, *sections = COURSE.read_text().split("\n## ")
    assert [part.partition(".")[0] for part in sections[:12]] == [str(number) for number in range(1, 13)]
    for part in sections[:12]:
        assert len(part.splitlines()) <= SCREEN_LINES, part.splitlines()[0]
    assert all(f"`{name}`" in COURSE.read_text() for name in NAMES)
