"""Lab 4, `certificates`: one year and three days after `kubeadm init`, two of the cluster's certificates have expired."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.certificates import judge, state


def make(words: Words) -> Lab:
    """Return the definition of the `certificates` lab."""
    return Lab(words, build=state.build, answer=judge.answer, facts=judge.FACTS)
