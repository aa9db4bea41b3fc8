"""Backup metadata that the backup host records in the manifest. It is signed, but can be read without a key."""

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
    """The optional public fields of a manifest. To add a field, add an attribute with a default; format 1 will not store it."""

    comparison: Comparison | None = None
    assessment: Assessment = NOT_ASSESSED
    extra: bool = False
    """Whether this is an extra (unscheduled) backup. Call `extra_backups` instead of reading this field, because that
    function also recognises extra backups in repository format 1.
    """


NO_FACTS = PublicFacts()


def decode_public_facts(fields: Fields) -> PublicFacts:
    """Decode the optional public fields of a format 2 manifest. Raises `ObjectDamaged` or `RepositoryNewer`."""
    facts = decode_fields(PublicFacts, fields)
    if facts.comparison is not None and not _OPTIONAL_ID.fullmatch(facts.comparison.other):
        raise damaged(fields.where, "its comparison does not refer to a backup")
    return facts
