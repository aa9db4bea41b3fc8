"""Lab 6, `cronjob`: a backup job reports success every six hours without saving a backup."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.cronjob import judge, state


def make(words: Words) -> Lab:
    """Return the definition of the `cronjob` lab."""
    return Lab(
        words,
        build=state.build,
        answer=judge.answer,
        facts=judge.FACTS,
        ports=("client", "peer", "api-server", "dead"),
        beside="backstay.lab.labs.cronjob.schedule",
    )
