"""backstay's equivalents for options of restic, borg, pgBackRest, velero, etcdctl and similar tools.

`other_tools.py` uses these tables when a command does not have an option that somebody typed.
"""

from __future__ import annotations

import difflib
from collections.abc import Collection

_RETENTION = (
    "--keep --keep-daily --keep-last --keep-hourly --keep-weekly --keep-monthly --keep-yearly --keep-within "
    "--retention --retention-days --ttl"
)
_SAME = {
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
    _RETENTION: "--keep --tier",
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
_OTHERWISE = {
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
    "--verbose -v -vv --verbosity --log-level --debug-level":
        "Without --quiet, a command already prints everything; --version shows the release",
    _BUCKET:
        "A bucket is a place such as s3://bucket/etcd?endpoint=https://minio:9000, with its keys in AWS_ACCESS_KEY_ID and "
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
        "The output always has the size, and `backstay estimate REPO` computes what the backups need",
    "--force --overwrite --delta -f":
        "backstay never replaces existing data: name a new place",
    "--apply --start":
        "The command prints manifests: send them to `kubectl apply -f -`",
    "--stop --remove --uninstall --disable":
        "`sudo systemctl disable --now backstay-CLUSTER.timer` ends the backups",
    "--all -a":
        "A run saves one cluster to all its places: start one for each cluster. Commands that list something show all of it",
    "--log-file --logfile --syslog":
        "Messages go to the standard error, and systemd keeps them: `journalctl -u backstay-CLUSTER`",
    "--background --foreground --detach":
        "`backstay run` stays in the foreground, and `sudo backstay deploy systemd --start` lets systemd start it",
    "--metrics-port --metrics-addr --metrics-address":
        "`backstay run` writes metrics to a file with --metrics-file, or sends them with --push-to",
    "--node-selector --affinity --storage-class --labels --annotations":
        "Change the manifests that the command prints, or use the Helm chart",
}  # fmt: skip
"""Options of other tools without a counterpart, and what backstay does instead."""

_PLACES = ("--to", "--target", "--dest", "--destination", "--dir", "--directory", "--path", "--file", "--output-file")
_ALIKE = 0.75
"""Options with a lower similarity are not suggested: `--schedule` is not a wrong spelling of `--help`."""


def same_option(name: str, own: Collection[str]) -> str:
    """The option in `own` that does what `name` does in another tool; empty if there is none."""
    return next((each for each in _of(_SAME, name).split() if each in own and each != name), "")


def explained_option(name: str) -> str:
    """backstay's equivalent for the option `name` of another tool; empty if the option is unknown."""
    return _of(_OTHERWISE, name)


def is_place(name: str) -> bool:
    """Whether other tools use this option for a file or a directory."""
    return name in _PLACES


def similar_options(name: str, own: Collection[str]) -> list[str]:
    """The options that `name` is probably a wrong spelling of."""
    begun = [each for each in own if len(name) > len("--xx") and each.startswith(name)]
    return begun[:3] or difflib.get_close_matches(name, own, cutoff=_ALIKE)


def _of(table: dict[str, str], name: str) -> str:
    return next((answer for names, answer in table.items() if name in names.split()), "")
