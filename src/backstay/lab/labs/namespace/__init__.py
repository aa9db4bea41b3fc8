"""Lab 1, `namespace`: the `production` namespace was deleted, and other users have modified the cluster since then."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.namespace import judge, state


def make(words: Words) -> Lab:
    """Return the definition of the `namespace` lab."""
    return Lab(
        words,
        build=state.build,
        harm=state.harm,
        answer=judge.answer,
        facts=judge.FACTS,
        ports=("client", "peer", "api-server", "side", "side_peer"),
        variables={"SIDE": "http://127.0.0.1:{side}", "SIDE_PEER": "http://127.0.0.1:{side_peer}"},
    )
