"""Reads variables with credentials as people set them: with a line break at the end, or between quotation marks.

`echo KEY | base64` keeps the line break in a Secret of Kubernetes, and `docker run --env-file` keeps the quotation marks. No
credentials, region or endpoint of a cloud begins or ends with such a character.
"""

from collections.abc import Mapping

OWN_VARIABLE = "_FOR_"
"""Stands between a variable of a storage and the name of the one repository to which it applies."""
_OF_CLOUDS = ("AWS_", "AZURE_", "CLOUDSDK_", "GOOGLE_")


def tidied(environment: Mapping[str, str]) -> Mapping[str, str]:
    """`environment` with the variables of clouds as they were meant."""
    return {name: _plain(value) if name.startswith(_OF_CLOUDS) else value for name, value in environment.items()}


def _plain(value: str) -> str:
    value = value.strip()
    is_quoted = len(value) > 1 and value[0] == value[-1] and value[0] in "\"'"
    return value[1:-1].strip() if is_quoted else value
