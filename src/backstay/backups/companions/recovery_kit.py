"""Check, while the cluster is still running, that everything needed for a restore is available.

A verified backup restores etcd's data, but a cluster also needs a private key for the backup, the keys that encrypt its
values, the control plane's certificates and tokens, a second repository and the right etcd version. Each missing item
is reported as a finding. Encrypted contents cannot be checked without a private key.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from backstay.backups.companions.paths import ENCRYPTION, LAYOUTS, PKI, TOKEN
from backstay.errors.findings import Finding
from backstay.errors.suggest import advice
from backstay.findings.backup_contents import (
    KIT_COPIES_FEW,
    KIT_ENCRYPTION_MISSING,
    KIT_NEEDS_SERVICE,
    KIT_NO_SLOT,
    KIT_PKI_MISSING,
    KIT_RELEASE_UNKNOWN,
    KIT_SEALED,
    KIT_SECOND_KEY,
    KIT_STORE_KEY,
    KIT_TOKEN_MISSING,
    KIT_UNPROVEN,
)
from backstay.formats import mvcc
from backstay.formats.assessment import Answer
from backstay.formats.encryption_metadata import KEY_PREFIX, name_of
from backstay.repository import object_names
from backstay.repository.lineage.manifest import Manifest, PointFacts
from backstay.repository.points.companions import Listing
from backstay.repository.points.reader import PointReader
from backstay.repository.trust.documents import TrustedRecipient
from backstay.telemetry import Progress

_MAGIC = b"k8s:enc:"
PROVEN_WITHIN = timedelta(days=180)


@dataclass(frozen=True, slots=True)
class Kit:
    """The information used to check whether a backup can be restored. A field is None if it could not be checked, and
    `companions` is also None if the backup has no control-plane files.
    """

    point: Manifest
    facts: PointFacts | None
    recipients: tuple[TrustedRecipient, ...]
    proven: Mapping[str, datetime]
    with_slot: frozenset[str]
    companions: Listing | None
    providers: frozenset[str] | None
    missing_copies: tuple[str, ...] | None
    host_layout: str | None = None
    """The `--with-companions` layout that matches this host."""

    @property
    def release(self) -> str:
        """The etcd version from which the backup was taken, or empty if unknown."""
        return self.facts.source.get("version", "") if self.facts is not None else ""

    @property
    def kinds(self) -> frozenset[str]:
        """The kinds of control-plane file in the backup."""
        return frozenset(file.kind for file in self.companions.files) if self.companions is not None else frozenset()


def slots_of_epoch(slot_names: Sequence[str], point: Manifest) -> frozenset[str]:
    """Return the recipients that have a key slot for the backup's encryption key."""
    epochs = {object_names.slot_epoch(slot.name) for slot in point.slots}
    found = (object_names.slot_recipient(name) for name in slot_names if object_names.slot_epoch(name) in epochs)
    return frozenset(key_name for key_name in found if key_name is not None)


def encryption_providers(point: PointReader, progress: Progress) -> frozenset[str]:
    """Return the encryption providers (such as `kms`) and embedded server keys (such as `store-630dcd29`) that the
    backup's values are encrypted with.
    """
    progress.begin("scanning for encrypted values", None)
    found: set[str] = set()
    for record in point.state():
        progress.advance(len(record.value))
        if _MAGIC in record.value:
            value = mvcc.decode_key_value(record.value).value
            if value.startswith(_MAGIC):
                name = name_of(value)
                is_of_store = name.startswith(KEY_PREFIX)
                found.add(name if is_of_store else value[len(_MAGIC) :][:40].split(b":")[0].decode("ascii", "replace"))
    return frozenset(found)


def judge(kit: Kit, *, now: datetime, within: timedelta = PROVEN_WITHIN) -> tuple[Finding, ...]:
    """Return a finding for each item that a restore would be missing."""
    found: list[Finding] = []
    for recipient in kit.recipients:
        proven = kit.proven.get(recipient.id)
        if recipient.offline and (proven is None or now - proven > within):
            found.append(
                KIT_UNPROVEN.at(recipient.label, "never tested" if proven is None else f"last tested {proven:%Y-%m-%d}")
            )
        if recipient.id not in kit.with_slot:
            found.append(KIT_NO_SLOT.at(recipient.label, f"this recipient cannot decrypt the backup {kit.point.id}"))
    if kit.missing_copies:
        found.append(KIT_COPIES_FEW.at(kit.point.cluster, "; ".join(kit.missing_copies)))
    if kit.facts is None:
        return (*found, KIT_SEALED.at(kit.point.id, "none of the specified private keys can decrypt the backup"))
    return (*found, *(_with_layout(finding, kit.host_layout) for finding in _judge_contents(kit)))


def _with_layout(finding: Finding, layout: str | None) -> Finding:
    if layout is None or finding.code not in (KIT_PKI_MISSING.code, KIT_ENCRYPTION_MISSING.code):
        return finding
    return replace(finding, remedy=advice("{}. The value for this host is `{}`", finding.remedy, layout))


def second_key_findings(backup: str, companions: Listing | None) -> list[Finding]:
    """Return a note if the control-plane files are encrypted to separate recipients, so that the repository's keys
    alone cannot decrypt them.
    """
    if companions is None or not companions.recipients:
        return []
    keys = " or ".join(companions.recipients)
    return [
        KIT_SECOND_KEY.at(
            backup, f"restoring the certificates on a new machine also requires the private key of {keys}"
        )
    ]


def _judge_contents(kit: Kit) -> list[Finding]:
    where, assessment = kit.point.id, kit.point.assessment
    found = second_key_findings(where, kit.companions)
    layouts = set(kit.companions.layouts) if kit.companions is not None else set()
    if PKI not in kit.kinds:
        found.append(
            KIT_PKI_MISSING.at(
                where,
                "only the etcd data was backed up"
                if kit.companions is None
                else "the backup does not contain any certificates",
            )
        )
    elif assessment.complete is Answer.ELSEWHERE:
        found.append(
            KIT_PKI_MISSING.at(where, "the backup contains the etcd certificates but not the Kubernetes certificates")
        )
    store_keys = sorted(provider for provider in kit.providers or () if provider.startswith(KEY_PREFIX))
    if store_keys:
        found.append(KIT_STORE_KEY.at(where, f"the values are encrypted with these keys: {', '.join(store_keys)}"))
    if providers := (kit.providers or frozenset()) - {*store_keys}:
        text = ", ".join(sorted(providers))
        if ENCRYPTION not in kit.kinds and assessment.readable in (Answer.NO, Answer.UNKNOWN):
            found.append(KIT_ENCRYPTION_MISSING.at(where, f"the key for values encrypted with {text} is missing"))
        if "kms" in providers:
            found.append(KIT_NEEDS_SERVICE.at(where, f"values are encrypted with {text}"))
    for name in sorted(layouts & {name for name, layout in LAYOUTS.items() if TOKEN in layout.needed}):
        if TOKEN not in kit.kinds:
            found.append(KIT_TOKEN_MISSING.at(where, f"the backup does not contain the {name} token"))
    if not kit.release:
        found.append(KIT_RELEASE_UNKNOWN.at(where, "the backup was taken from a file or directory"))
    return found
