"""Lab 9, `quorum`: only one of three etcd members has survived."""

from backstay.lab.definition import Lab, Words
from backstay.lab.labs.quorum import judge, state


def make(words: Words) -> Lab:
    """Return the definition of the `quorum` lab."""
    variables = {f"E{n}": f"http://127.0.0.1:{{{state.client_port(n)}}}" for n in state.NUMBERS}
    variables |= {f"P{n}": f"http://127.0.0.1:{{peer{n}}}" for n in state.NUMBERS}
    variables["ALL"] = ",".join(f"etcd-{n}=http://127.0.0.1:{{peer{n}}}" for n in state.NUMBERS)
    return Lab(
        words,
        build=state.build,
        answer=judge.answer,
        facts=judge.FACTS,
        needs_etcd=True,
        scheme="http",
        ports=tuple(name for n in state.NUMBERS for name in (state.client_port(n), f"peer{n}")),
        hosts=tuple(f"etcd-{n}" for n in state.NUMBERS),
        variables=variables,
    )
