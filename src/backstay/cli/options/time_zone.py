"""Tells users of a host with a local time zone that backstay reads times as UTC, as `restore --at` needs it."""

from __future__ import annotations

import re
from datetime import datetime

_CLOCK = re.compile(r"\d:\d\d|\d ?[ap]m\b", re.IGNORECASE)
_ZONE = re.compile(r"(z|utc|gmt|\d ?[+-]\d\d(:?\d\d)?)( [a-z]{3,5})?$|utc|gmt", re.IGNORECASE)


def utc_remark(text: str, now: datetime) -> str:
    """A remark if `text` has a clock time without a zone, and the local time is not UTC; otherwise empty."""
    local = now.astimezone()
    if not local.utcoffset() or not _CLOCK.search(text) or _ZONE.search(text.strip()):
        return ""
    offset = f"{local:%z}"
    return (
        f"`{text}` is read as UTC, but the clock of this host is at UTC{offset[:3]}:{offset[3:]}; for local time write the offset: "
        f"{local:%Y-%m-%dT%H:%M}{offset[:3]}:{offset[3:]}"
    )
