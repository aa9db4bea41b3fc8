"""Supports a directory of configuration files, with one file per cluster or group of clusters."""

from pathlib import Path

from backstay import errors
from backstay.config.parser import load
from backstay.runtime import file_status


def files_in(directory: Path) -> list[Path]:
    """Return the configuration files in `directory`. Raise `ConfigurationNotFound` if there are none."""
    found = sorted(path for path in file_status.glob(directory, "*.toml") if file_status.is_file(path))
    if not found:
        raise errors.ConfigurationNotFound(
            "the directory does not contain a configuration file (`*.toml`)", where=str(directory)
        )
    return found


def file_of_cluster(config: str, cluster: str) -> Path | None:
    """Return the configuration file in the directory `config` that defines `cluster`. Return None if `config` is not a
    directory or no cluster is given.

    Raise an error unless exactly one file defines the cluster. Errors from `load` propagate.
    """
    if not config or not cluster or not file_status.is_dir(Path(config)):
        return None
    clusters = {file: load(file).clusters for file in files_in(Path(config))}
    matches = [file for file, defined in clusters.items() if cluster in defined]
    if len(matches) == 1:
        return matches[0]
    if matches:
        raise errors.Usage(
            f"several configuration files define the cluster {cluster}",
            where=", ".join(map(str, matches)),
            next_step="specify one of these files with --config",
        )
    raise errors.Usage(
        f"no configuration file in this directory defines the cluster {cluster!r}",
        where=config,
        next_step=f"specify one of these clusters: {', '.join(name for names in clusters.values() for name in names)}",
    )
