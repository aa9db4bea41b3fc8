"""Hints for a command line that has failed: a wrong spelling, an option in the wrong place, or the words of another tool.

The tables know restic, borg, pgBackRest, velero and etcdctl. This module is imported only after a failure.
"""

from __future__ import annotations

import difflib
import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

import click

from backstay import errors
from backstay.cli.grammar import TypedOption, Word, arguments_of, value_of
from backstay.cli.invocation import Invocation
from backstay.cli.options.option_groups import given_flags
from backstay.errors.suggest import Command, advice, fragment
from backstay.runtime import file_status

_COMMANDS = {
    "backstay list": "snapshots, archives, ls, rlist, repo-list, snapshot list, snapshot ls, stats, size, df, du",
    "backstay backup": "create, now, backup-now",
    "backstay put": "set, write, insert, update",
    "backstay del": "unset",
    "backstay restore": "extract, download",
    "backstay show": "info, cat, rinfo, repo-info",
    "backstay delete": "forget, purge, snapshot delete, snapshot rm, retention delete, retention forget, retention remove",
    "backstay retention plan": "repo-delete, rdelete, expire",
    "backstay retention sweep": "prune, compact",
    "backstay retention break-lease": "unlock, break-lock",
    "backstay recipient list": "key, keys-list",
    "backstay recipient add": "passwd, keygen, recipient create, recipient new",
    "backstay recipient replace": "rekey, replace, replace-kit, new-kit, rotate-kit, recipient rekey, recipient renew",
    "backstay recipient remove": "recipient revoke, recipient delete, recipient rm",
    "backstay serve --from": "mount",
    "backstay config init": "setup, configure, init-config, generate-config, config generate, config create",
    "backstay config check": "validate, check-config, config validate, config test, "
    "config edit, config set, config migrate, config upgrade",
    "backstay config add --to REPO": "add, add-repository, config add-repository",
    "backstay config check --test-alert": "alert, notify",
    "backstay deploy systemd --start": "schedule, cron, timer, start, enable, restart, resume, service, "
    "deploy crontab, deploy service, deploy timer",
    "backstay deploy": "install",
    "backstay run": "daemon, agent, deploy docker, deploy compose",
    "backstay run --test": "test",
    "backstay init": "repo-create, rcreate, repo, stanza-create",
    "backstay copy": "transfer, upload, sync, replicate, clone",
    "backstay hold add": "protect",
    "backstay hold remove": "unhold, release, hold release, hold delete, hold rm",
    "backstay status": "logs, report, summary, monitor, health, healthcheck, jobs, next",
    "backstay kube dump": "dump",
    "backstay kube diff": "diff",
    "backstay kube get": "describe",
    "backstay kube export": "export",
    "backstay kube restore": "rollback",
    "backstay kube history": "history, timeline",
    "backstay kube search": "search, find",
    "backstay snapshot save": "save, etcd-snapshot, snapshot-save, snapshot create",
    "backstay snapshot rotate": "rotate, snapshot prune",
    "backstay snapshot salvage": "repair",
    "backstay cluster up": "up",
    "sudo backstay deploy systemd --remove": "stop, disable, pause, suspend, uninstall, deploy remove, deploy stop",
    "backstay config explain": "config list, config get, config print, config show, config view",
    "backstay snapshot verify": "snapshot check",
    "backstay snapshot status": "snapshot info, snapshot inspect, snapshot hash",
    "backstay deploy cronjob": "deploy kubernetes, deploy k8s",
}
"""Commands of backstay, and the commands of other tools that do the same."""

_RETENTION = (
    "--keep --keep-daily --keep-last --keep-hourly --keep-weekly --keep-monthly --keep-yearly --keep-within "
    "--retention --retention-days --ttl"
)
_SAME_OPTIONS = {
    "--from-backup --snapshot --archive --before --date --time --timestamp --snapshot-time --as-of --previous --type --set "
    "--latest --last --version --rev --revision --point --id --tag":
        "--at",
    "--target --output-file --output-dir --backup-dir --dest --destination --to --path --dir --directory --place --location --repo "
    "--repository -r": "--to --data-dir",
    "--data-dir": "--from --to",
    "--insecure -k --insecure-tls": "--insecure-skip-tls-verify",
    "--ca-file --trusted-ca-file --ca": "--cacert",
    "--cert-file": "--cert",
    "--key-file": "--key",
    "--endpoint --peers --host --hosts": "--endpoints",
    "--username": "--user",
    "--identity-file --private-key": "--identity",
    "--keep-last": "--minimum-points --keep",
    _RETENTION: "--keep --keep-daily --tier",
    "--name --snapshot-name --label --comment --description": "--tag --writer --cluster",
    "--stanza --cluster-name": "--cluster",
    "--include-namespaces": "--namespace",
    "--force --overwrite --delta": "--replace --now",
    "--enable --install --now": "--start",
    "--cron --schedule --every --interval --frequency": "--schedule --tier",
    "--notify --mail --email --webhook --on-failure": "--alert",
    "--full --deep --read-data": "--level",
    "-n": "--namespace",
    "-c --config-file": "--config",
}  # fmt: skip
"""Options of other tools, and the options of backstay that do the same. The first one that the command has is the answer."""

_BUCKET = "--s3 --s3-bucket --bucket --s3-endpoint --s3-region --region --access-key --secret-key --s3-access-key --s3-secret-key"
_MISSING_OPTIONS = {
    "--schedule --cron --every --interval --frequency --hourly --daily --timer --daemon":
        "`sudo backstay deploy systemd --start` starts backups on a schedule, and the tier in backstay.toml says how often",
    f"{_RETENTION} --prune":
        "The tier in backstay.toml says how long backups are kept; `backstay retention plan REPO` shows what can be deleted",
    "--encrypt --encryption -e --no-encryption --gpg-recipient":
        "Every repository is encrypted, unless `backstay init` gets --plaintext",
    "--password-file --passphrase-file --password-command":
        'Use --passphrase, and in a script set the variable: export BACKSTAY_PASSPHRASE="$(cat FILE)"',
    "--compress --compression -z --zstd --gzip":
        "Every backup is compressed",
    "--exclude --include --iexclude --prefix":
        "A backup always has all keys; `backstay kube restore` and `backstay restore-keys` bring back a part",
    "--verbosity --log-level --debug-level":
        "-v shows details and phases; -vv also shows the log, with every request",
    _BUCKET:
        "A bucket is a location such as s3://bucket/etcd?endpoint=https://minio:9000, with its keys in AWS_ACCESS_KEY_ID and "
        "AWS_SECRET_ACCESS_KEY",
    "--notify --mail --email --alert --webhook --on-failure":
        '`alert = "ops@example.org"` in backstay.toml names who is told',
    "--endpoints --endpoint --cacert --cert":
        "This command takes no --endpoints, --cacert, --cert and --key. A restore only writes new files, and "
        "`sudo backstay recover --from FILE` puts a backup into the running cluster of this host",
    "--yes -y":
        "This command asks no question: leave out the option",
    "--json":
        "Write `-o json`",
    "--stats":
        "The output always has the size, and `backstay estimate A.db B.db` computes what the backups need",
    "--force --overwrite --delta -f":
        "backstay never replaces existing data: specify a new path",
    "--stop --remove --uninstall --disable":
        "`sudo backstay deploy systemd --remove` ends the backups",
    "--all -a":
        "A run saves one cluster to all its repositories: start one for each cluster. Commands that list something show all of it",
    "--log-file --logfile --syslog":
        "Messages go to the standard error, and systemd keeps them: `journalctl -u backstay-CLUSTER`",
    "--background --foreground --detach":
        "`backstay run` stays in the foreground, and `sudo backstay deploy systemd --start` lets systemd start it",
    "--metrics-port --metrics-addr --metrics-address":
        "`backstay run` writes metrics into `metrics_dir` of backstay.toml, or sends them to `push_to`",
}  # fmt: skip
"""Options of other tools without a counterpart, and what backstay does instead."""

_KUBECTL_OPTIONS = "-n --namespace -A --all-namespaces -l --selector --include-namespaces --include-resources"
_MISSING_IN_COMMANDS = {
    "deploy": {
        "--apply --start": "The command prints manifests: send them to `kubectl apply -f -`",
        "--node-selector --affinity --storage-class --labels --annotations":
            "Change the manifests that the command prints, or use the Helm chart",
    },
    "kube restore, kube export": {
        "--storage-class --node-selector --affinity --labels --annotations --replicas --image --set":
            "To change objects on their way back, write a patch into a file, and add --patch FILE",
    },
    "restore, snapshot restore, recover, restore-keys": {
        _KUBECTL_OPTIONS: "To bring back a namespace or single objects, use `backstay kube restore`",
    },
    "get, keys, list, show": {
        _KUBECTL_OPTIONS: "To see Kubernetes objects, use `backstay kube get`",
    },
    "status": {
        "--alert --notify --mail --email --webhook":
            "This command tells nobody: let cron or your monitoring act on its exit status, or on --metrics-file",
    },
}  # fmt: skip
"""Like `_MISSING_OPTIONS`, for answers that are right only for some commands or groups."""

_PLACES = ("--to", "--target", "--dest", "--destination", "--dir", "--directory", "--path", "--file", "--output-file")
_ALIKE = 0.75
"""Options with a lower similarity are not suggested: `--schedule` is not a wrong spelling of `--help`."""
_REPOSITORY = ("-r", "--repo", "--repository", "--repository-file")
_OF_COMMANDS = ("--config", "-c", "--cluster", "--once", "--dry-run", "--identity", "-i", "--state-dir")
"""Options that many commands have, but not `backstay` itself."""
_OF_KUBECTL = ("namespace", "all_namespaces", "selector", "output")
"""The settings that a corrected command keeps. Others may have secrets."""
_EXTRA = re.compile(r"Got unexpected extra arguments? \((.*)\)")

_VARIABLES = re.compile(
    "ALERT|CACHE_DIR|CONFIG|DEBUG|HEX|HOST_ROOT|IDENTITY|LAB|LAB_PROCESS|LOG_FORMAT|NATIVE|OUTPUT|PASSPHRASE|PUSH_TO|SFTP_KEY|"
    "SFTP_KEY_PASSPHRASE|SFTP_KNOWN_HOSTS|SFTP_PASSWORD|SIGNING_KEY|SMTP_PASSWORD|SMTP_USER|STATE_DIR|ENDPOINTS|CACERT|CERT|KEY|"
    "USER|PASSWORD|AUTH_JWT_TOKEN|INSECURE_SKIP_TLS_VERIFY|INSECURE_TRANSPORT|DIAL_TIMEOUT|COMMAND_TIMEOUT|KEEPALIVE_TIME|"
    "KEEPALIVE_TIMEOUT|DISCOVERY_SRV|DISCOVERY_SRV_NAME|INSECURE_DISCOVERY|SANDBOX|RUN_SCHEDULE"
)
"""The variables of backstay, without `BACKSTAY_`."""
_OF_SERVICES = re.compile(r"SERVICE_|PORT")
"""Kubernetes sets variables such as BACKSTAY_SERVICE_HOST in every pod if a Service has the name `backstay`."""
_NEEDS_VARIABLES = (errors.STORAGE_DENIED, errors.KEY_UNAVAILABLE)


def unknown_command(ctx: click.Context, group: str, name: str, paths: Collection[str]) -> str:
    """A similar command, or our command for what `name` does in another tool; else empty. `paths` are the commands in `group`."""
    commands = list(dict.fromkeys(path.split()[0] for path in paths))
    if swallowed := _swallowed_command(ctx, commands):
        return swallowed
    if not group and name in ("remove", "rm"):
        return "Did you mean `backstay del` for a key, or `backstay delete` for a backup?"
    if not group and name in ("undelete", "undo"):
        return "Did you mean `backstay kube restore` for objects, or `backstay retention undelete` for a backup?"
    if meant := _same_command(f"{group} {name}".lstrip()):
        return f"Did you mean `{meant}`?"
    near = difflib.get_close_matches(name, commands, n=1)
    return f"Did you mean {near[0]!r}?" if near else ""


def _same_command(typed: str) -> str:
    return next((command for command, names in _COMMANDS.items() if typed in names.split(", ")), "")


def _swallowed_command(ctx: click.Context, commands: Iterable[str]) -> str:
    """A hint if click read the command as the value of an option.

    Example: `--endpoints $ENDPOINT snapshot save` while ENDPOINT is not set.
    """
    known = set(commands)
    for name, values in given_flags(ctx).items():
        if values[-1] in known:
            option = f"--{name.replace('_', '-')}"
            return f"`{values[-1]}` was read as the value of {option}. Is the shell variable after {option} empty?"
    return ""


def unknown_option(problem: click.NoSuchOption, command: click.Command, path: str) -> click.NoSuchOption:
    """The error with a hint: the matching option of backstay, what backstay does instead, or that a place is an argument."""
    name, own = problem.option_name, _options(command)
    arguments = [parameter for parameter in command.params if isinstance(parameter, click.Argument)]
    if name in _REPOSITORY and any(argument.name == "repository" for argument in arguments):
        return _with_hint(problem, f"The repository is an argument, not an option: `{path} REPO`")
    for commands, table in _MISSING_IN_COMMANDS.items():
        if any(f"{path} ".startswith(f"backstay {each} ") for each in commands.split(", ")) and _row_for(table, name):
            return _with_hint(problem, _row_for(table, name))
    if meant := _same_option(name, own) or (name in _PLACES and _required_path_option(command)):
        return _with_hint(problem, f"Did you mean `{meant}`?{_described(command, meant)}")
    if any(name == f"--{argument.name}" for argument in arguments):
        return _with_hint(problem, "Write the value without the option")
    if name in _PLACES and arguments:
        example = fragment("{} {}", Command(path), Command(arguments[0].make_metavar(_context(command))))
        return _with_hint(problem, f"Write the location without an option: `{example}`")
    if instead := _row_for(_MISSING_OPTIONS, name):
        return _with_hint(problem, instead)
    return click.NoSuchOption(name, None, _similar_options(name, own), problem.ctx)


def _required_path_option(command: click.Command) -> str:
    """The required option of `command` that takes a directory or a file; empty if it has none."""
    options = (parameter for parameter in command.params if isinstance(parameter, click.Option) and parameter.required)
    return next(
        (max(option.opts, key=len) for option in options if (option.metavar or "").startswith(("DIR", "FILE"))), ""
    )


def _described(command: click.Command, name: str) -> str:
    """The help of the option `name`, because its value often has another form than in the other tool."""
    option = next(
        parameter for parameter in command.params if isinstance(parameter, click.Option) and name in parameter.opts
    )
    return (f" It takes {option.metavar}." if option.metavar else "") + (f" {option.help}" if option.help else "")


def _context(command: click.Command) -> click.Context:
    return click.Context(command, resilient_parsing=True)


def option_without_command(problem: click.NoSuchOption, words: Iterable[str]) -> click.NoSuchOption:
    """The error for an option without a known command: `-r REPO snapshots`, `--ca-file FILE`, or `--config FILE` alone."""
    meant = next(filter(None, map(_same_command, words)), "")
    name, own = problem.option_name, [] if problem.ctx is None else _options(problem.ctx.command)
    if same := _same_option(name, own):
        return _with_hint(problem, f"Did you mean `{same}`?")
    if name in _REPOSITORY and meant:
        return _with_hint(problem, f"Did you mean `{meant} REPO`?")
    if name in _OF_COMMANDS:
        return _with_hint(problem, "The command is missing. `backstay --help` lists the commands")
    if instead := _row_for(_MISSING_OPTIONS, name):
        return _with_hint(problem, instead)
    return click.NoSuchOption(name, None, _similar_options(name, own), problem.ctx)


def _options(command: click.Command) -> list[str]:
    return [name for parameter in command.params if isinstance(parameter, click.Option) for name in parameter.opts]


def _with_hint(problem: click.NoSuchOption, hint: str) -> click.NoSuchOption:
    return click.NoSuchOption(problem.option_name, f"No such option {problem.option_name!r}. {hint}", ctx=problem.ctx)


def _same_option(name: str, own: Collection[str]) -> str:
    """The option in `own` that does what `name` does in another tool; empty if there is none."""
    return next((word for word in _row_for(_SAME_OPTIONS, name).split() if word in own and word != name), "")


def _similar_options(name: str, own: Collection[str]) -> list[str]:
    """The options that `name` is probably a wrong spelling of."""
    begun = [option for option in own if len(name) > len("--xx") and option.startswith(name)]
    return begun[:3] or difflib.get_close_matches(name, own, cutoff=_ALIKE)


def _row_for(table: dict[str, str], name: str) -> str:
    return next((answer for names, answer in table.items() if name in names.split()), "")


def extra_argument(problem: click.UsageError, command: click.Command) -> click.UsageError:
    """Returns an error that names the missing option if `problem` is an extra argument: --at for a backup, or --to for a file.

    Returns any other `problem` unchanged.
    """
    found = _EXTRA.match(problem.message)
    if not found or " " in found[1]:
        return problem
    options = {name for parameter in command.params for name in parameter.opts}
    is_path = "/" in found[1] or "." in found[1]
    meanings = (("a file", "--to"),) if is_path else (("a backup", "--at"), ("a cluster", "--cluster"))
    what, option = next((meaning for meaning in meanings if meaning[1] in options), ("", ""))
    if not option:
        return problem
    hint = fragment("{} {}", Command(option), found[1])
    return click.UsageError(
        f"Got unexpected extra argument ({found[1]}). If this argument is {what}, write `{hint}`", problem.ctx
    )


def explain_source(problem: errors.BackstayError, ctx: click.Context, words: Sequence[Word]) -> None:
    """Add a hint if a SOURCE that was not found is a misspelled repository, or the type that users of kubectl write first."""
    if problem.kind is errors.RESOURCE_UNKNOWN:
        from backstay.cli.options.backup_arguments import GUESSED_TYPE

        if word := ctx.meta.get(GUESSED_TYPE):
            problem.next_step = advice(
                "{}\n`{}` was taken for a type, because no file and no repository has that name",
                problem.next_step,
                word,
            )
    if problem.kind is not errors.SOURCE_NOT_FOUND or not re.fullmatch(r"[a-z][\w-]*", problem.where):
        return
    from backstay.cli.options.backup_arguments import is_type
    from backstay.config.problems import nearest
    from backstay.resolve.default_repository import configured_repositories

    environment = (ctx.find_object(Invocation) or Invocation()).environment
    try:
        names = [named.entry.name for named in configured_repositories(value_of("--config", words) or "", environment)]
    except errors.BackstayError:
        names = []
    if meant := nearest(problem.where, [*names, "live"]):
        problem.next_step = f"did you mean `{meant}`?"
    elif names:
        problem.next_step = (
            f"write the source first: a repository ({', '.join(names)}), `live` for the running etcd, or a file"
        )
    elif " kube " in ctx.command_path and arguments_of(words)[:1] == [problem.where] and is_type(problem.where):
        rest = [str(word) for word in words if not isinstance(word, TypedOption) or word.setting in _OF_KUBECTL]
        living = fragment("{} live {}", Command(ctx.command_path), Command(shlex.join(rest)))
        problem.next_step = f"name the source first: `{living}` reads the running etcd; or write a snapshot file"


def _origins(environment: Mapping[str, str], kind: errors.ErrorKind) -> Iterator[str]:
    """The saved files that have a credential of the refused kind. A storage names the origin in its own error."""
    from backstay.resolve.host_root import host_root
    from backstay.resolve.saved_credentials import CREDENTIALS, with_saved_variables

    is_of_etcd = kind is errors.AUTHENTICATION_FAILED
    names = ("BACKSTAY_PASSWORD",) if is_of_etcd else (*CREDENTIALS["vault-transit"], "AWS_SECRET_ACCESS_KEY")
    for file in sorted(file_status.glob(host_root(environment) / "etc/backstay", "*.env")):
        saved = with_saved_variables({}, [file])
        for name in filter(saved.get, names):
            if environment.get(name, saved[name]) == saved[name]:
                yield f"unless you have given another one, {name} came from {file}"
            else:
                yield f"{name} came from the environment of this command, not from {file}"


def remarks(environment: Mapping[str, str], kind: errors.ErrorKind) -> Iterator[str]:
    """What the environment may have to do with an error: variables that backstay does not have, and those that `sudo` removed."""
    for name in sorted(environment):
        own = name.removeprefix("BACKSTAY_")
        if own == name or _VARIABLES.fullmatch(own) or _OF_SERVICES.match(own):
            continue
        near = difflib.get_close_matches(own, _VARIABLES.pattern.split("|"), n=1)
        meant = "write the repository behind the command" if own.startswith("REPO") else ""
        meant = meant or (f"did you mean BACKSTAY_{near[0]}?" if near else "")
        yield f"the variable {name} has no effect{f': {meant}' if meant else ''}"
    if kind in (errors.AUTHENTICATION_FAILED, errors.KEY_SERVICE_DENIED):
        yield from _origins(environment, kind)
    if environment.get("SUDO_USER") and kind in _NEEDS_VARIABLES:
        yield "`sudo` does not pass on the variables of your shell, unless you write `sudo --preserve-env=NAME,NAME`"
