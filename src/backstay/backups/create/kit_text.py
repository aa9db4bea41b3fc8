"""Format and parse the recovery kit, which the operator keeps on paper. It normally contains the keys that a successor
needs to recover backups.
"""

import re
import shlex
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime

from backstay.blobs.location import USUAL_CREDENTIALS, parse_location
from backstay.crypto.recovery_kit import RecoveryKit
from backstay.errors.known_values import Shell
from backstay.errors.suggest import OWN, suggest

_LOCATION_LINE = re.compile(
    r"^# (?:To recover: .* --from (?P<quoted>.+) --identity THIS-FILE|The backups are at (?P<plain>.+?))\r?$",
    re.MULTILINE,
)


def kit_text(kit: RecoveryKit, owner: str, locations: Iterable[str], made: datetime) -> str:
    """Return the recovery kit text for the repositories at `locations`. `owner` describes what the kit belongs to, for
    example "the backstay repository ID".
    """
    lines = [
        f"# Recovery kit of {owner}, made {made:%Y-%m-%d %H:%M} UTC",
        "# Print this file and store it away from the cluster. Anyone who has it can read every backup.",
        *(recovery_line(location, has_identity=bool(kit.identities)) for location in locations),
    ]
    if kit.identities:
        lines.append("# Recovery identity: decrypts all backups (--identity THIS-FILE, or age -d -i THIS-FILE)")
        lines += [identity.secret for identity in kit.identities]
    lines += ["# Root key: admits and revokes writers and recipients", kit.root.as_text()]
    return "\n".join(lines) + "\n"


def recovery_line(location: str, *, has_identity: bool = True) -> str:
    """Return the recovery kit comment for the repository at `location`.

    If the kit contains a private key (`has_identity`), the comment shows a recovery command that uses this key.
    Otherwise, it only states the location.
    """
    if not has_identity:
        return f"# The backups are at {location}"
    recover = suggest(OWN, "sudo backstay recover --from {} --identity THIS-FILE", location)
    if variables := USUAL_CREDENTIALS.get(parse_location(location).scheme):
        template = "sudo --preserve-env={} backstay recover --from {} --identity THIS-FILE"
        recover = suggest(OWN, template, ",".join(variables), location)
    return f"# To recover: {recover.for_shell(Shell())}"


def kit_locations(text: str) -> tuple[str, ...]:
    """Return the repository locations listed in a recovery kit."""
    locations: list[str] = []
    for found in _LOCATION_LINE.finditer(text):
        with suppress(ValueError):  # A line that was retyped from paper may be missing a quotation mark.
            locations += [found["plain"]] if found["plain"] else shlex.split(found["quoted"])[:1]
    return tuple(locations)


def with_location(text: str, line: str) -> str:
    """Insert `line` after the last repository location in the recovery kit `text`. Raises `ValueError` if the kit does
    not list any locations.
    """
    *_, last = _LOCATION_LINE.finditer(text)
    return f"{text[: last.end()]}\n{line}{text[last.end() :]}"
