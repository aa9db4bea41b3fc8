"""Lab 1, `namespace`: `production` was deleted, and others have worked on since."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.namespace import judge, state


def make(words: Words) -> Lab:
    """The lab."""
    return Lab(
        words,
        build=state.build,
        harm=state.harm,
        answer=judge.answer,
        facts=judge.FACTS,
        ports=("client", "peer", "api-server", "side", "side_peer"),
        variables={"SIDE": "http://127.0.0.1:{side}", "SIDE_PEER": "http://127.0.0.1:{side_peer}"},
    )
