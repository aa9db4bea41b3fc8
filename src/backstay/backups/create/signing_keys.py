"""Gives this host a signing key that the repository trusts: a first one (`backstay admit`), or the next one (`recipient rotate`).

    1  prepare the key in the state directory; it is not used yet
    2  store a trust document that names it
    3  activate it

After an error in step 2 the prepared key is dropped, and after an interruption the next backup activates it.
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
"""The label of a replaced key is cut to this many characters, to leave room for the text that is appended."""


class KeyPlan(NamedTuple):
    """The new key, its entry in the trust document, and the revoked entry of the key that it replaces."""

    key: SigningKey
    writer: TrustedWriter
    replaced: TrustedWriter | None = None


def admitted_writer(repository: Repository, state: WriterState) -> TrustedWriter | None:
    """The entry of this host's key; None if it has no key that the repository still trusts."""
    state.settle(repository)
    known = repository.trust.writer(state.signing_key().public) if state.has_signing_key() else None
    return known if known is not None and known.revoked is None else None


def plan_admission(
    repository: Repository, label: str, *, may_number: bool, is_maintainer: bool, entropy: Entropy
) -> KeyPlan:
    """Plan a new key; see `new_writer`."""
    key = SigningKey(entropy(SEED_SIZE))
    return KeyPlan(key, new_writer(repository, key.public, label, may_number=may_number, is_maintainer=is_maintainer))


def new_writer(repository: Repository, key: str, label: str, *, may_number: bool, is_maintainer: bool) -> TrustedWriter:
    """The entry for a public key with the name `label`. With `may_number`, a name that is taken gets a number. Raises `Usage`."""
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
    """`label`, with a number if it is taken. Raises `Usage`."""
    numbered = itertools.chain([label], (f"{label}-{number}" for number in itertools.count(2)))
    return require_label(next(name for name in numbered if name not in taken))


def plan_rotation(repository: Repository, state: WriterState, entropy: Entropy) -> KeyPlan:
    """Plan the next key of this host, with the same name and role. Raises `SigningKeyInvalid`."""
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
    """Carry out `plan`. Raises the errors of `put_trust` and of the state directory."""
    state.prepare(plan.key)
    if plan.replaced is None:
        put_trust(repository, root, now=now, writers=(*repository.trust.writers, plan.writer))
    else:
        put_revocation(
            repository, root, plan.replaced, keeps_batches=True, now=now, entropy=entropy, successor=plan.writer
        )
    state.settle(open_repository(repository.store, ()))
