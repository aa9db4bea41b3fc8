"""Outside services and their stand-ins: blob stores, key services and receivers of alerts."""
