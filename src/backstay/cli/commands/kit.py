"""The `backstay kit` command, which reports anything that is missing for a cluster restore so that it can be added in advance."""

from datetime import timedelta

import click

from backstay import errors
from backstay.backups.assessment.findings import describe
from backstay.backups.assessment.last_report import read_reports, warnings_about
from backstay.backups.companions.places import layout_of
from backstay.backups.companions.recovery_kit import PROVEN_WITHIN, Kit, encryption_providers, judge, slots_of_epoch
from backstay.cli.commands.recipient import proven_plain
from backstay.cli.options.repository import RepositoryCall, at_option, cluster_option, repository_command
from backstay.cli.output.backups import time_plain
from backstay.cli.output.findings import exit_status, findings_plain, findings_table
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import columns, pairs
from backstay.config.objectives import Promise, promise_of
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding
from backstay.formats.assessment import Answer
from backstay.host.discovery import HostFiles, discover
from backstay.repository.lineage.catalogue import read_catalogue, readable_facts
from backstay.repository.notes.recipient_proofs import last_proven, read_proofs
from backstay.repository.points.companions import companions_of
from backstay.repository.points.reader import PointReader
from backstay.repository.points.selection import choose_point
from backstay.repository.trust.rewrap import slot_names
from backstay.resolve.repositories import Access


@repository_command(
    examples="""
    backstay kit /mnt/backups --identity operator.key
    backstay kit offsite --cluster prod-1 --identity operator.key -o json
    """
)
@at_option
@cluster_option
@click.option(
    "--proven-within",
    type=click.IntRange(1),
    default=PROVEN_WITHIN.days,
    show_default=True,
    metavar="DAYS",
    help="Report a problem if the recovery kit has not been tested with `backstay recipient test` in the last DAYS days.",
)
def command(call: RepositoryCall, *, at: str, cluster: str, proven_within: int) -> int:
    """Check whether you have everything needed to restore the latest backup in REPO. The command checks that you can decrypt the
    backup and that it includes certificates, tokens, the EncryptionConfiguration and the etcd version.

    If you specify REPO by its name in backstay.toml, the command also checks that the 3-2-1 backup rule is met. It does not change
    anything. The exit status is 4 if a restore could not recover all data, and 3 if a restore would be possible but more difficult.
    """
    with call.progress() as progress, call.opened() as opened:
        call.warn_of_wrong_keys(opened)
        points = read_catalogue(opened).require_intact().of_cluster(cluster)
        point = choose_point(opened, points, at)
        facts = readable_facts(opened, point)
        reader = None if facts is None else PointReader(opened, point)
        promise = _promise(call.access, point.cluster)
        kit = Kit(
            point,
            facts,
            opened.trust.recipients,
            last_proven(read_proofs(opened)),
            slots_of_epoch(slot_names(opened), point),
            None if reader is None else companions_of(reader),
            None if reader is None else encryption_providers(reader, progress),
            None if promise is None else promise.missing,
            layout_of(HostFiles(call.access.root), discover(call.access.root)),
        )
    details = read_reports(call.access.state_directory, point.cluster).get(point.id)
    findings = warnings_about(point.cluster, point.assessment, details)
    findings += judge(kit, now=call.now(), within=timedelta(days=proven_within))
    call.show(_as_data(kit, promise, findings), lambda: _as_text(kit, promise, findings))
    return ExitStatus.VERIFICATION_FAILED if point.assessment.readable is Answer.NO else exit_status(findings)


def _promise(access: Access, cluster: str) -> Promise | None:
    """Return the backup objectives that backstay.toml configures for the cluster. Return None if REPO or the cluster is
    not defined there, or if a repository location is invalid.
    """
    if access.named is None:
        return None
    found = access.named.configuration.clusters.get(cluster)
    try:
        return None if found is None else promise_of(found)
    except errors.BackstayError:
        return None  # An invalid location is reported by `config check`.


def _as_data(kit: Kit, promise: Promise | None, findings: tuple[Finding, ...]) -> dict[str, Plain]:
    return {
        "cluster": kit.point.cluster,
        "point": kit.point.id,
        "time": time_plain(kit.point.time),
        "assessment": {**kit.point.assessment.as_json()},
        "recipients": [
            {
                "label": recipient.label,
                "type": recipient.type,
                "offline": recipient.offline,
                "opens_point": recipient.id in kit.with_slot,
                "last_proven": proven_plain(kit.proven.get(recipient.id)),
            }
            for recipient in kit.recipients
        ],
        "companions": None if kit.companions is None else [*sorted(kit.kinds)],
        "companion_recipients": [] if kit.companions is None else [*kit.companions.recipients],
        "encrypted_by": None if kit.providers is None else [*sorted(kit.providers)],
        "etcd_release": kit.release or None,
        "copies": None
        if promise is None
        else [{"name": copy.name, "location": copy.location} for copy in promise.copies],
        "findings": findings_plain(findings),
    }


def _as_text(kit: Kit, promise: Promise | None, findings: tuple[Finding, ...]) -> str:
    rows: list[tuple[str, object]] = [
        ("Cluster", kit.point.cluster),
        ("Backup", f"{kit.point.id} from {time_plain(kit.point.time)}"),
        (
            "Control-plane files",
            ", ".join(sorted(kit.kinds)) or ("none" if kit.facts is not None else "unknown without a private key"),
        ),
        ("This backup", describe(kit.point.assessment)),
        ("Values", _values(kit)),
        ("etcd", kit.release or "unknown version"),
    ]
    if promise is not None:
        rows.append(("Repositories", ", ".join(copy.name for copy in promise.copies)))
    readers = columns(
        ("RECIPIENT", "", "CAN DECRYPT", "LAST TESTED"),
        [
            (
                recipient.label,
                "offline" if recipient.offline else recipient.type,
                "yes" if recipient.id in kit.with_slot else "no",
                "never" if recipient.id not in kit.proven else f"{kit.proven[recipient.id]:%Y-%m-%d}",
            )
            for recipient in kit.recipients
        ],
    )
    table = findings_table(findings)
    return "\n\n".join(
        [pairs(rows), readers, *([table] if table else ["Everything needed for a restore is available."])]
    )


def _values(kit: Kit) -> str:
    if kit.providers is None:
        return "unknown without a private key"
    return f"encrypted by {', '.join(sorted(kit.providers))}" if kit.providers else "not encrypted at rest"
