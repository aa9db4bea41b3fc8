"""Decides which repositories `deploy` creates, who can read them, and which hosts it authorises to write to them. All
functions are pure.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from backstay import errors
from backstay.backups.create.init import is_of_kit
from backstay.errors.suggest import OWN, advice, suggest
from backstay.repository.trust.documents import TrustedRecipient


class Presence(StrEnum):
    """The result of checking a repository's location from one host."""

    FOUND = "found"
    EMPTY = "empty"
    UNREACHABLE = "unreachable"


@dataclass(frozen=True, slots=True, kw_only=True)
class RepositoryFacts:
    """The information that one host has about a repository in backstay.toml."""

    location: str
    presence: Presence
    remembered_at: str = ""
    """The location at which the host last used a repository with this name, or "" if it has never used one."""
    loss_advice: str = ""
    """Instructions for rebuilding the repository, set if it is missing although the host has stored backups in it."""
    forwarding: str = ""
    """A description of the note that was left at this location when the repository was moved elsewhere, or "" if there
    is none to report.
    """
    roots: tuple[str, ...] = ()
    is_admitted: bool = False
    has_revoked_key: bool = False
    writers: tuple[tuple[str, bool], ...] = ()
    """The label of each writer and whether it is revoked, oldest first."""
    key_services: tuple[str, ...] = ()
    documents: Mapping[str, bytes] = field(default_factory=dict, repr=False)
    """The repository's description and trust documents."""


def is_to_be_created(name: str, facts: Mapping[str, RepositoryFacts]) -> bool:
    """Check whether the repository `name` needs to be created, given the `facts` from each host.

    Raises `RepositoryMissing` if the repository has been lost, was moved without its backups, or is visible to only
    some hosts.
    """
    empty = {host: one for host, one in facts.items() if one.presence is Presence.EMPTY}
    if not empty:
        return False
    if len(empty) < len(facts):
        host = next(iter(empty))
        raise not_shared(name, host, empty[host].location)
    remembering = [host for host, one in empty.items() if one.remembered_at]
    if not remembering:
        return True
    host = max(remembering, key=lambda host: bool(empty[host].loss_advice))
    raise _lost(name, host, empty[host])


def require_current_location(name: str, facts: RepositoryFacts) -> None:
    """Raise `RepositoryMissing` if the repository `name` has moved from the location in backstay.toml, for example
    because the checkout is stale.
    """
    if not facts.forwarding:
        return
    raise errors.RepositoryMissing(
        f"backstay.toml specifies a former location of the repository {name}",
        where=facts.location,
        why=facts.forwarding,
        next_step=advice(
            "update backstay.toml to use the repository's current location, for example with `git pull`. If you then "
            "want to move the backups back to the former location, run `{}`",
            suggest(OWN, "backstay copy {} {} --switch", name, facts.location),
        ),
    )


def not_shared(name: str, host: str, location: str) -> errors.BackstayError:
    """Return the error for a host on which `location` refers to different storage than on the other hosts."""
    return errors.RepositoryMissing(
        f"{host} cannot find repository {name} at the location that the other hosts use",
        where=location,
        next_step="all hosts must use the same repositories; mount the share at the same path on each host, or use a bucket",
    )


def _lost(name: str, host: str, facts: RepositoryFacts) -> errors.BackstayError:
    if facts.remembered_at != facts.location:
        return errors.RepositoryMissing(
            f"the location of {name} has changed, but there is no repository at the new location",
            where=facts.location,
            why=f"{host} still uses the old location `{facts.remembered_at}`, and a new repository would not contain "
            "the existing backups",
            next_step=advice(
                "restore the old location in backstay.toml and move the backups with `{}`. To start with an empty "
                "repository instead, give it a new name",
                suggest(OWN, "backstay copy {} {} --switch", name, facts.location),
            ),
        )
    usual = advice(
        "if the repository is on a network share, mount the share. If the repository has been destroyed, create an "
        "empty one with `{}`, where KIT is the recovery kit",
        suggest(OWN, "backstay init {} --root-key KIT --identity operator.key", name),
    )
    return errors.RepositoryMissing(
        f"repository {name} no longer exists at its configured location",
        where=facts.location,
        why=f"{host} has used this repository before, so `deploy` will not replace it with an empty one",
        next_step=advice("on {}, {}", host, facts.loss_advice or usual),
    )


def needs_admission(name: str, host: str, label: str, facts: RepositoryFacts, *, is_recovered: bool = False) -> bool:
    """Check whether `host` still needs to be granted write access to the repository `name`. Raises `HostRefused` if the
    host's access has been revoked.

    An attacker could delete a revoked host's signing key to make the host look new. A host without a signing key is
    therefore also refused if its name (`label`) belongs to a revoked host. This name check is skipped during a
    recovery, so that a new machine can take over the name of a revoked host.
    """
    if facts.is_admitted or facts.presence is Presence.UNREACHABLE:
        return False
    if facts.has_revoked_key or (not is_recovered and _is_revoked(label, facts.writers)):
        command = suggest(OWN, "sudo backstay admit {} --root-key -", facts.location)
        raise errors.HostRefused(
            f"the signing key of {host} has been revoked in repository {name}, and `deploy` does not authorise a "
            "revoked host again",
            next_step=advice(
                "remove the host from your host list. Alternatively, if you trust the host again, run `{}` on it and "
                "paste the contents of the recovery kit",
                command,
            ),
        )
    return True


def _is_revoked(label: str, writers: Sequence[tuple[str, bool]]) -> bool:
    """Check whether write access has been revoked for the host with this label. If several hosts have had the label,
    the newest one counts.

    A replacement host gets its predecessor's label with a numeric suffix, such as `cp-2` for `cp`, so `cp` also counts
    as revoked if its latest replacement is revoked. The reverse does not apply: an active `cp-2` could be an unrelated
    host, so it does not cancel the revocation of `cp`.
    """
    exact = [is_revoked for name, is_revoked in writers if name == label]
    if not exact:
        return False
    same_host = re.compile(rf"{re.escape(label)}(-[0-9]+)?")
    related = [is_revoked for name, is_revoked in writers if same_host.fullmatch(name)]
    return exact[-1] or related[-1]


def common_recipients(models: Sequence[Sequence[TrustedRecipient]]) -> tuple[TrustedRecipient, ...]:
    """Return the public keys that can decrypt all of the existing repositories, excluding the keys of recovery kits.
    `models` contains one list of recipients per repository.

    A key that can decrypt only some of a fleet's repositories should not get access to a new repository.
    """
    readers = [{recipient.public for recipient in model} for model in models]
    return tuple(
        recipient
        for recipient in (models[0] if models else ())
        if not is_of_kit(recipient) and all(recipient.public in keys for keys in readers)
    )
