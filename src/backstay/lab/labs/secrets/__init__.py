"""Lab 8, `secrets`: Secrets are stored unencrypted, so anyone with access to etcd's disk can read them."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.secrets import judge, state


def make(words: Words) -> Lab:
    """Return the definition of the `secrets` lab."""
    return Lab(words, build=state.build, answer=judge.answer, facts=judge.FACTS)
