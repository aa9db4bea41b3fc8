"""Parses YAML values from clusters that use `--storage-media-type=application/yaml`, in the JSON-compatible subset that
Go writes.

Aliases are rejected because a few of them can expand to gigabytes.
"""

from typing import Any

lazy import yaml

from backstay.errors import FormatError
lazy from backstay.formats.yaml_limits import require_bounded

LARGEST_BYTES = 2 << 20
"""The maximum size of a YAML value, because parsing YAML is slow. By default, etcd does not accept larger values either."""


def decode(data: bytes) -> Any:
    """Parse `data` as YAML and return it as a JSON value. Raises `FormatError`."""
    if len(data) > LARGEST_BYTES:
        raise FormatError("YAML is too large", offset=0)

    class Loader(yaml.SafeLoader):
        """A YAML loader that rejects aliases and leaves timestamps as strings."""

        def compose_node(self, parent: Any, index: Any) -> Any:
            if self.check_event(yaml.AliasEvent):
                raise yaml.YAMLError("YAML aliases are not supported")
            return super().compose_node(parent, index)

    Loader.yaml_implicit_resolvers = {
        first: [(tag, pattern) for tag, pattern in resolvers if tag != "tag:yaml.org,2002:timestamp"]
        for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
    }
    text = data.decode("utf-8", "replace")
    try:
        require_bounded(text, Loader)
        value = yaml.load(text, Loader)
    except (yaml.YAMLError, ValueError, TypeError, LookupError, AttributeError) as problem:
        raise FormatError("YAML is malformed", offset=0, why=str(problem).partition("\n")[0]) from problem
    except RecursionError as problem:
        raise FormatError("YAML is nested too deeply", offset=0) from problem
    return value
