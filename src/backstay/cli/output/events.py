"""Formats an event for `status` and `run`: what happened, where the data is preserved and two suggested commands."""

from datetime import datetime

from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.tables import printable
from backstay.history.events import Event


def event_text(event: Event, now: datetime) -> str:
    """Format an event as text. Its commands are not wrapped so that they can be pasted."""
    sentences = (f"{str(event.finding.severity).upper()}: {event.sentence(now)}.", f"  {event.protection(now)}")
    steps = [(f"{label}:", command) for label, command in event.steps()]
    width = max(len(label) for label, _ in steps)
    commands = (f"  {label:{width}}  {command}" for label, command in steps)
    return "\n".join([*(paragraph(printable(sentence)) for sentence in sentences), *map(printable, commands)])
