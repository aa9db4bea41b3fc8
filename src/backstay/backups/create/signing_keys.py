"""Provide this host with a signing key that the repository trusts, either initially (`backstay admit`) or by rotation
(`recipient rotate`).

1. Stage the new key in the state directory without using it.
2. Store a trust document that lists the key.
3. Activate the key.

If step 2 fails, the staged key is not activated. If the process is interrupted after step 2, the next backup activates
it.
"""

import itertools
from collections.abc import Collection
from dataclasses import replace
from datetime import datetime
from typing import NamedTuple

from backstay import errors
from backstay.backups.create.host_state import WriterState
from backstay.crypto.signatures import SEED_SIZE, SigningKey
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.repository import Entropy, Repository, open_repository
from backstay.repository.trust.documents import TrustedWriter, require_label
from backstay.repository.trust.revocation import put_revocation
from backstay.repository.trust.update import plan_revocation, put_trust

_KEPT_OF_LABEL = 70
"""The length to which a replaced key's label is truncated, to leave space for the suffix."""


class KeyPlan(NamedTuple):
    """A signing key that is about to be added to a repository. `writer` is the new key's entry in the list of trusted
    keys. `replaced` is the revoked entry of the key that it replaces, if any.
    """

    key: SigningKey
    writer: TrustedWriter
    replaced: TrustedWriter | None = None


def admitted_writer(repository: Repository, state: WriterState) -> TrustedWriter | None:
    """Return the trust document entry for this host's signing key, or None if the repository does not currently trust
    this host.
    """
    state.settle(repository)
    known = repository.trust.writer(state.signing_key().public) if state.has_signing_key() else None
    return known if known is not None and known.revoked is None else None


def plan_admission(
    repository: Repository, label: str, *, may_number: bool, is_maintainer: bool, entropy: Entropy
) -> KeyPlan:
    """Generate a new signing key and its trust document entry. See `new_writer` for the parameters."""
    key = SigningKey(entropy(SEED_SIZE))
    return KeyPlan(key, new_writer(repository, key.public, label, may_number=may_number, is_maintainer=is_maintainer))


def new_writer(repository: Repository, key: str, label: str, *, may_number: bool, is_maintainer: bool) -> TrustedWriter:
    """Create the trust document entry for a public key named `label`. If the name is taken, a number is appended if
    `may_number` is true; otherwise `Usage` is raised.
    """
    labels = {writer.label for writer in repository.trust.writers}
    if label in labels and not may_number:
        raise errors.Usage(
            f"the repository already has a host named `{label}`",
            next_step="choose a different name with --writer NAME",
        )
    free = free_label(label, labels)
    only_backs_up: dict[str, int] | None = {} if repository.trust.has_roles and not is_maintainer else None
    return TrustedWriter(key, free, None, only_backs_up)


def free_label(label: str, taken: Collection[str]) -> str:
    """Return `label`, with a number appended if it is already taken. Raises `Usage` if the label is invalid."""
    numbered = itertools.chain([label], (f"{label}-{number}" for number in itertools.count(2)))
    return require_label(next(name for name in numbered if name not in taken))


def plan_rotation(repository: Repository, state: WriterState, entropy: Entropy) -> KeyPlan:
    """Plan the rotation of this host's signing key, keeping its name and role. Raises `SigningKeyInvalid` if the
    current key is not trusted.
    """
    own = repository.trust.writer(state.signing_key().public)
    if own is None or own.revoked is not None:
        raise errors.SigningKeyInvalid(
            "the repository does not trust this host's signing key", where=str(state.directory)
        )
    key = SigningKey(entropy(SEED_SIZE))
    old = replace(own, label=f"{own.label[:_KEPT_OF_LABEL]} until trust {repository.trust.number + 1}")
    writer = TrustedWriter(key.public, own.label, None, None if own.only_backs_up is None else {})
    return KeyPlan(key, writer, plan_revocation(read_catalogue(repository), old, {}).writer)


def put_key(
    repository: Repository, state: WriterState, root: SigningKey, plan: KeyPlan, *, now: datetime, entropy: Entropy
) -> None:
    """Add the planned signing key to the repository and activate it. Errors from `put_trust` and the state directory
    are propagated.
    """
    state.prepare(plan.key)
    if plan.replaced is None:
        put_trust(repository, root, now=now, writers=(*repository.trust.writers, plan.writer))
    else:
        put_revocation(
            repository, root, plan.replaced, keeps_batches=True, now=now, entropy=entropy, successor=plan.writer
        )
    state.settle(open_repository(repository.store, ()))
