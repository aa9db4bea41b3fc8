"""What the benchmark runs for each command and for the library. `site.py` fills in the names in braces."""

import shlex
from typing import NamedTuple


class Row(NamedTuple):
    """A command line, the command lines that must run before it, and the exit statuses that count as success."""

    line: str
    preparations: tuple[str, ...] = ()
    statuses: tuple[int, ...] = (0, 3)


def _python(*statements: str) -> Row:
    return Row(f"-c {shlex.quote('; '.join(('import backstay', *statements)))}")


_KIT = "--root-key {kit}"
_LIVE = "live --endpoints {url}"
_RECIPIENT = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
_ADD_RECIPIENT = f"recipient add near audit {_RECIPIENT} {_KIT}"
_HOLD = "hold add near latest --reason audit"
_TAG = "tag near latest kept"
_DELETE = "delete near kept --yes"
_PKI = "pki init pki --hosts 127.0.0.1"
_MAKE_HEALTH_CHECK_DUE = _python("import pathlib", "next(pathlib.Path('state').rglob('etcd-alert')).unlink()").line
_UNHEALTHY = (0, 3, 4, 5)

COMMANDS: dict[str, Row] = {
    "--help": Row("--help"),
    "init": Row("init ./other --new-identity other.key --recovery-kit other.txt"),
    "backup": Row("backup"),
    "list": Row("list"),
    "show": Row("show near"),
    "restore": Row("restore near --to restored.db"),
    "tag": Row(_TAG),
    "delete": Row(_DELETE, (_TAG, "backup")),
    "estimate": Row("estimate {old} {file} --every 1h --keep 30d"),
    "import": Row("import {folder} near --cluster imported"),
    "copy": Row("copy near ./empty"),
    "verify": Row("verify near"),
    "check": Row("check near --read-data"),
    "repair": Row("repair near --dry-run"),
    "kit": Row("kit near", statuses=_UNHEALTHY),
    "admit": Row(f"admit near {_KIT} --writer second --state-dir second"),
    "revoke": Row(f"revoke near second {_KIT} --dry-run", (f"admit near {_KIT} --writer second --state-dir second",)),
    "maintainers": Row("maintainers near"),
    "deploy cronjob": Row("deploy cronjob --image registry.example/backstay"),
    "deploy systemd": Row("deploy systemd --to units/"),
    "deploy rules": Row("deploy rules"),
    "deploy dashboard": Row("deploy dashboard"),
    "hold add": Row(_HOLD),
    "hold list": Row("hold list", (_HOLD,)),
    "hold remove": Row("hold remove kept --reason done", (_TAG, _HOLD)),
    "retention plan": Row("retention plan near"),
    "retention merge": Row("retention merge near"),
    "retention retire": Row("retention retire near --cluster old", ("backup near --from {old} --cluster old",)),
    "retention sweep": Row("retention sweep near"),
    "retention undelete": Row("retention undelete near --all --reason mistake", (_TAG, "backup", _DELETE)),
    "run (idle)": Row("run --once", ("run --once",)),
    "run (idle, with the periodic health check)": Row("run --once", ("run --once", _MAKE_HEALTH_CHECK_DUE)),
    "status": Row("status", statuses=_UNHEALTHY),
    "silence": Row("silence --for 2h --reason upgrade"),
    "report": Row("report", statuses=_UNHEALTHY),
    "config init": Row("config init other.toml --endpoints {url} --to other=./other --keys empty"),
    "config add": Row("config add --to far=far"),
    "config check": Row("config check"),
    "config explain": Row("config explain"),
    "recipient list": Row("recipient list"),
    "recipient test": Row("recipient test --identity {kit}"),
    "recipient add": Row(_ADD_RECIPIENT),
    "recipient remove": Row(f"recipient remove near audit {_KIT}", (_ADD_RECIPIENT,)),
    "recipient replace": Row(f"recipient replace {_KIT} --keys new-keys --yes"),
    "recipient rewrap": Row("recipient rewrap near"),
    "recipient rotate": Row(f"recipient rotate {_KIT}"),
    "snapshot save": Row("snapshot save saved.db --endpoints {url}"),
    "snapshot rotate": Row("snapshot rotate ./empty --keep 30d --endpoints {url}"),
    "snapshot status": Row("snapshot status {file}"),
    "snapshot verify": Row("snapshot verify {file}"),
    "snapshot salvage": Row("snapshot salvage {file} --to salvaged.db"),
    "snapshot restore": Row("snapshot restore {file} --data-dir restored"),
    "hashkv": Row("hashkv {file}"),
    "drill": Row("drill {file} --etcd {etcd}"),
    "pki init": Row(_PKI),
    "pki show": Row("pki show pki", (_PKI,)),
    "encryption new-key": Row("encryption new-key store.keys"),
    "keys": Row("keys {file}"),
    "get": Row("get {file} /registry/namespaces/default"),
    "kube get (table)": Row("kube get {file} pods -A"),
    "kube get (JSON)": Row("kube get {file} pods -A -o json"),
    "kube get (YAML)": Row("kube get {file} pods -A -o yaml"),
    "kube get (repository)": Row("kube get near pods -n {updated}"),
    "kube get (40 names)": Row(f"kube get {{file}} namespaces {' '.join(['default', 'quiet'] * 20)}"),
    "kube shell": Row("kube shell {file} -- true"),
    "kube tree": Row("kube tree {file}"),
    "kube counts": Row("kube counts {file}"),
    "kube counts (live)": Row(f"kube counts {_LIVE}"),
    "kube top": Row("kube top {file}"),
    "kube search": Row("kube search {file} {updated}/web", statuses=(0, 1)),
    "kube search (--history)": Row("kube search near no-such-text --history", statuses=(0, 1)),
    "kube history": Row("kube history near deployment cart -n {updated}"),
    "kube dump": Row("kube dump {file}"),
    "kube diff (files)": Row("kube diff {old} {file}", statuses=(0, 1)),
    "kube diff (backups)": Row("kube diff near@kept near@latest", (_TAG, "backup"), statuses=(0, 1)),
    "kube export": Row("kube export {file} -o -"),
    "kube restore (plan)": Row("kube restore -n {deleted} --dry-run"),
    "kube lost": Row("kube lost", statuses=(0, 1, 3)),
    "kube lost (files)": Row("kube lost --from {old} --to {file}", statuses=(0, 1, 3)),
    "kube audit": Row("kube audit {file}", statuses=_UNHEALTHY),
    "kube trace": Row("kube trace {file} deployment ledger -n {updated}"),
    "restore-keys (plan)": Row("restore-keys {old} --prefix /settings/ --endpoints {url} --dry-run"),
    "defragment (plan)": Row("defragment --endpoints {url} --dry-run"),
    "ctl": Row("ctl get --prefix /registry/ --keys-only --endpoints {url}"),
    "doctor": Row("doctor --endpoints {url}", statuses=_UNHEALTHY),
    "explain": Row("explain usage"),
    "lab list": Row("lab list"),
    "quiz": Row("quiz -o json"),
    "completion": Row("completion bash"),
    "version": Row("version"),
}
"""The rows by name. A name is the path of a command, optionally followed by a variant in parentheses."""

_LOOKUPS = "[b[key] for key in list(b)[:: len(b) // 500]]"
LIBRARY: dict[str, Row] = {
    "library: all objects of a file": _python("sum(1 for _ in backstay.open_source('{file}').values())"),
    "library: 500 lookups in a file": _python("b = backstay.open_source('{file}')", _LOOKUPS),
    "library: 500 lookups in a repository": _python(
        "b = backstay.open_source('near', identities=['operator.key'])", _LOOKUPS
    ),
    "library: diff of two files": _python("list(backstay.open_source('{old}').diff(backstay.open_source('{file}')))"),
    "client: get(prefix=)": _python("backstay.connect('{url}').get(prefix=b'/')"),
}

_IN_A_LAB = "It only works inside a lab, which has a small, fixed cluster."
_LOCAL_CLUSTER = "It manages local etcd processes, so its duration is etcd's start-up or shutdown time."
NOT_TIMED: dict[str, str] = {
    "archive": "It runs until it is stopped; `bench.archive` measures it.",
    "serve": "It runs until it is stopped; `bench.server` measures it.",
    "console": "It runs until it is stopped; its pages are timed instead.",
    "recover": "It replaces the etcd of a host; `bench.outage` measures it.",
    "retention apply": "It needs the ID of a plan that expires backups; `retention plan` times the same calculation.",
    "retention break-lease": "It needs the maintenance lock of a host that hangs.",
    "demo": "It creates a fixed cluster and cannot use the benchmark's store.",
    **{f"cluster {name}": _LOCAL_CLUSTER for name in ("up", "status", "kill", "empty", "down")},
    **{f"lab {name}": _IN_A_LAB for name in ("start", "check", "answer", "hint", "story", "solution")},
    **{f"lab {name}": _IN_A_LAB for name in ("reset", "pause", "resume", "clean", "report", "prove")},
}
"""The commands without a row, with the reasons."""
