"""For tests that leave the private keys beside backstay.toml for days, and are not about those keys."""

import re
from pathlib import Path


def acknowledge_keys(configuration: Path) -> None:
    """Suppress the warning `keys-on-host` for the clusters in this file."""
    setting = 'accept_warnings = ["keys-on-host"]'
    configuration.write_text(re.sub(r"(?m)^\[clusters\..*\n", rf"\g<0>{setting}\n", configuration.read_text()))
