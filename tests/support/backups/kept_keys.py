"""Suppresses the warning about private keys stored next to `backstay.toml`, for tests that run for several simulated
days and are not about key handling.
"""

import re
from pathlib import Path


def acknowledge_keys(configuration: Path) -> None:
    """Suppress the `keys-on-host` warning for all clusters in the configuration file."""
    setting = 'accept_warnings = ["keys-on-host"]'
    configuration.write_text(re.sub(r"(?m)^\[clusters\..*\n", rf"\g<0>{setting}\n", configuration.read_text()))
