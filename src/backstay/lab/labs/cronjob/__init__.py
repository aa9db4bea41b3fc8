"""Lab 6, `cronjob`: success, every six hours."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.cronjob import judge, state


def make(words: Words) -> Lab:
    """The lab."""
    return Lab(
        words,
        build=state.build,
        answer=judge.answer,
        facts=judge.FACTS,
        ports=("client", "peer", "api-server", "dead"),
        beside="backstay.lab.labs.cronjob.schedule",
    )
