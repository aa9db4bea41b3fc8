"""The quiz knows the right answers: on the embedded store, and on every release of etcd where a server can tell."""

import json
from pathlib import Path

import pytest

from backstay.lab.quiz import choose, read_questions
from tests.support.commands.ordinary_user import OrdinaryUser
from tests.support.harness import peers
from tests.support.harness.sampling import also_in_integration

ANSWERER = Path(__file__).with_name("answer_quiz.py")
*OTHERS, QUICK = ("backstay", *peers.VERSIONS)
FACTS, CLAIMS = 12, 10
SAID = {1: "2 and 1", 3: "No, a majority has it", 17: "1.5 MiB", 31: "it goes on", 38: "2 GiB, 8 GiB", 39: "yes, no"}
WRONG = {1: "1 and 2", 3: "yes", 17: "1 MiB", 31: "it stops", 38: "8", 39: "no, yes"}


@pytest.mark.parametrize("who", also_in_integration([QUICK, *OTHERS], 1))
def test_right_answers_count_and_the_quiz_tells_the_truth(who: str, learner: OrdinaryUser) -> None:
    etcd = who if who == "backstay" else str(learner.peer(peers.peer(who)))
    done = learner.run(str(ANSWERER), etcd)
    assert done.returncode == 0, done.stderr
    results = [json.loads(line) for line in done.stdout.splitlines()]
    assert len(results) == (FACTS if who == "backstay" else FACTS + CLAIMS)
    for result in results:
        assert result["is_right"], result


@pytest.mark.integration
def test_there_are_forty_questions_and_more_and_words_are_judged() -> None:
    questions = {each.number: each for each in read_questions()}
    assert len(questions) >= 40
    for number, said in SAID.items():
        assert questions[number].accepts(said), said
        assert not questions[number].accepts(WRONG[number]), WRONG[number]


@pytest.mark.integration
def test_wrongly_answered_questions_are_asked_first() -> None:
    questions = read_questions(7)
    streaks = {str(each.number): 1 for each in questions} | {str(questions[3].number): 0}
    assert choose(questions, streaks, 2)[0] is questions[3]
    assert all(each.section == 7 for each in questions)
