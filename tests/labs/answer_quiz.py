"""Answers every question of the quiz that an etcd can judge, as an ordinary user: `python answer_quiz.py ETCD|backstay`.

The right answer must be in what the question's own command prints; and what else the quiz says of a real etcd must be so on this
release (`claims`). Started by `test_quiz`.
"""

import json
import re
import socket
import sys
import urllib.request
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent))

from claims import CLAIMS  # type: ignore[import-not-found]  # beside this file

from backstay.cluster.etcd_binary import find_etcd, version_numbers
from backstay.lab.cluster.scene import Scene
from backstay.lab.quiz import WORLD, read_questions
from backstay.lab.quiz.facts import _ANSWERS, _CLIENT_CHECKS, is_right
from backstay.lab.reference_solutions import Bench, bench
from backstay.telemetry import SilentProgress


def answer_of(fact: str, scene: Scene) -> str:
    """The right answer in the present etcd; "" if the question asks for a change."""
    if fact in ("old_value", "whole_file"):
        return str(scene.truth["old" if fact == "old_value" else "whole"])
    if fact in _CLIENT_CHECKS:
        return ""
    with scene.client() as client:
        return _ANSWERS[fact](client)


def main(etcd: str) -> None:
    program = find_etcd(Path(etcd), "") if etcd != "backstay" else None
    with bench(WORLD, program, SilentProgress()) as cli:
        for question in read_questions():
            if not question.fact:
                continue
            takes_nonsense = is_right(question.fact, cli.current.scene(), "nonsense")
            printed = cli.run(question.command).stdout
            right = answer_of(question.fact, cli.current.scene())
            tell(
                question.number,
                printed,
                is_right=not takes_nonsense
                and is_right(question.fact, cli.current.scene(), right)
                and right in printed,
            )
        if program is not None:
            check_claims(cli, version_numbers(program.version)[:2])


def check_claims(cli: Bench, release: tuple[int, ...]) -> None:
    """See whether this release does what the quiz says."""
    port = cli.current.settings.ports["client"]
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as metrics:
        quota = re.search(rb"^etcd_server_quota_backend_bytes (\S+)", metrics.read(), re.MULTILINE)
    tell(38, str(quota), is_right=quota is not None and float(quota[1]) == 2 << 30)
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
        words = {
            "tool": "etcdutl" if release >= (3, 6) else "etcdctl",
            "whole": f"quiz/{cli.current.scene().truth['whole']}",
            "one": one.getsockname()[1],
            "two": two.getsockname()[1],
        }
        for number, commands, wanted in CLAIMS:
            for name, word in words.items():
                commands = commands.replace(f"{{{name}}}", str(word))
            printed = cli.run(commands).stdout
            if isinstance(wanted, dict):
                wanted = wanted[max(since for since in wanted if since <= release)]
            tell(number, printed, is_right=re.search(wanted, printed) is not None)


def tell(number: int, printed: str, *, is_right: bool) -> None:
    """One result, as a line."""
    sys.stdout.write(json.dumps({"number": number, "is_right": is_right, "printed": printed[-700:]}) + "\n")


if __name__ == "__main__":
    main(sys.argv[1])
