"""`backstay explain` with a message as people paste it: every row of the troubleshooting table has a way in."""

import json
from pathlib import Path

import pytest

from backstay.cli.app import run
from backstay.cli.commands.explain.etcd_messages import MESSAGES, find_message

PAGES = Path(__file__).parents[2] / "docs" / "guide" / "failures"
_, *PARTS = Path(__file__).with_name("pasted_messages.txt").read_text().split("\n== ")
PASTED = [(line, part.split()[0]) for part in PARTS for line in part.splitlines()[1:] if line]
COMMANDS = ("kubectl", "backstay", "journalctl", "crictl", "systemctl", "df", "findmnt")


@pytest.mark.parametrize(("text", "page"), PASTED)
def test_a_pasted_message_leads_to_its_page(text: str, page: str) -> None:
    found = find_message(text)
    assert (found.page if found is not None else "nothing") == page


def test_the_warning_of_a_purge_is_not_taken_for_a_lock_of_another_process() -> None:
    def page(message: str) -> str | None:
        found = find_message(json.dumps({"msg": message, "error": "fileutil: file already locked"}))
        return found.page if found is not None else None

    assert page("failed to lock file") is None
    assert page("failed to open WAL") == "database-locked"


def test_every_message_has_a_page_and_is_found_by_somebody() -> None:
    assert all((PAGES / f"{each.page}.md").is_file() for each in MESSAGES)
    assert {find_message(text) for text, _ in PASTED} >= {*MESSAGES, None}


def test_the_symptom_on_each_page_leads_to_that_page() -> None:
    for page in PAGES.glob("*.md"):
        symptom = page.read_text().partition("## Symptom")[2].partition("## Proof")[0]
        for shown in symptom.split("`")[1::2]:
            assert " " not in shown or shown.removeprefix("sudo ").startswith(COMMANDS) or find_message(shown), (
                f"{page.stem}: {shown}"
            )


def test_it_is_said_for_people_and_for_programs(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["explain", "etcdserver: no leader"], {}) == 0
    assert "page:  docs/guide/failures/quorum-lost.md" in capsys.readouterr().out
    assert run(["explain", "etcdserver: no leader", "-o", "json"], {}) == 0
    (found,) = json.loads(capsys.readouterr().out)
    assert (found["kind"], found["code"]) == ("message", "quorum-lost")
    assert run(["explain", "the coffee is cold"], {}) == 2
