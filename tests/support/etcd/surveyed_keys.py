"""Exposes the keys tracked by a `KeyspaceSurvey`, so that tests can compare them with a reference model."""

from backstay.formats.record_scan import KeyspaceSurvey


def live_keys(survey: KeyspaceSurvey) -> set[bytes]:
    """Return the user keys that exist at the last revision."""
    return {key for key, life in survey._newest.items() if life & 1}
