"""What the host of a backup says about it in the manifest: signed, and readable without a key."""

import re
from typing import NamedTuple

from backstay.crypto.object_encryption import damaged
from backstay.repository import object_names
from backstay.repository.document_fields import Fields
from backstay.repository.typed_fields import decode_fields
lazy from backstay.formats.assessment import NOT_ASSESSED, Assessment
lazy from backstay.formats.comparison import Comparison

_OPTIONAL_ID = re.compile(rf"({object_names.LINEAGE}-[0-9]{{1,16}})?")


class PublicFacts(NamedTuple):
    """The optional fields of a manifest. For a new one, add an attribute with a default; format 1 will not store it."""

    comparison: Comparison | None = None
    assessment: Assessment = NOT_ASSESSED
    extra: bool = False
    """Whether it is an extra backup. Ask `extra_backups`, which also knows those of format 1."""


NO_FACTS = PublicFacts()


def decode_public_facts(fields: Fields) -> PublicFacts:
    """The facts among the `fields` of a manifest of format 2. Raises `ObjectDamaged`, `RepositoryNewer`."""
    facts = decode_fields(PublicFacts, fields)
    if facts.comparison is not None and not _OPTIONAL_ID.fullmatch(facts.comparison.other):
        raise damaged(fields.where, "its comparison does not refer to a backup")
    return facts
