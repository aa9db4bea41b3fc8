"""The text of a recovery kit, which a person keeps on paper. It must be enough for a successor who knows nothing else."""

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
    """The kit of `owner`, such as "the backstay repository ID". It serves the repositories at these `locations`."""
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
    """The comment with the command that recovers from `location`, on any machine."""
    if not has_identity:
        return f"# The backups are at {location}"
    recover = suggest(OWN, "sudo backstay recover --from {} --identity THIS-FILE", location)
    if variables := USUAL_CREDENTIALS.get(parse_location(location).scheme):
        template = "sudo --preserve-env={} backstay recover --from {} --identity THIS-FILE"
        recover = suggest(OWN, template, ",".join(variables), location)
    return f"# To recover: {recover.for_shell(Shell())}"


def kit_locations(text: str) -> tuple[str, ...]:
    """Return the locations in the `recovery_line`s of a kit."""
    locations: list[str] = []
    for found in _LOCATION_LINE.finditer(text):
        with suppress(ValueError):  # a line that was typed from paper may have lost a quotation mark
            locations += [found["plain"]] if found["plain"] else shlex.split(found["quoted"])[:1]
    return tuple(locations)


def with_location(text: str, line: str) -> str:
    """Insert a `recovery_line` after the last one in the kit `text`. Raises `ValueError` if it has none."""
    *_, last = _LOCATION_LINE.finditer(text)
    return f"{text[: last.end()]}\n{line}{text[last.end() :]}"
