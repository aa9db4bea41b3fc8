"""Supports `--config DIR` for commands that read only one configuration file. The file is chosen from the directory by
the cluster or repository name on the command line.
"""

from pathlib import Path

from backstay import errors
from backstay.cli.grammar import TypedOption, Word, value_of
from backstay.config.directories import file_of_cluster, files_in
from backstay.config.parser import load
from backstay.errors.suggest import advice, fragment


def with_one_file(words: list[Word], directory: str, *, has_cluster_option: bool) -> list[Word]:
    """Replace the directory in --config with the matching configuration file. Raise `Usage` if the command line does
    not identify a single file.
    """
    file = file_of_cluster(directory, value_of("--cluster", words) or "")
    if file is None:
        file = _file_of_repository(directory, words, has_cluster_option=has_cluster_option)
    return [
        word._replace(value=str(file)) if isinstance(word, TypedOption) and "--config" in word.option.opts else word
        for word in words
    ]


def _file_of_repository(directory: str, words: list[Word], *, has_cluster_option: bool) -> Path:
    configurations = {file: load(file) for file in files_in(Path(directory))}
    name = next((word for word in words if isinstance(word, str) and word != "--"), "").partition("@")[0]
    matches = [file for file, one in configurations.items() if name in one.repositories] or list(configurations)
    if len(matches) == 1:
        return matches[0]
    example = fragment("--config {}", matches[0])
    step = advice("run the command once for each file, as in `{}`", example)
    if has_cluster_option:
        clusters = ", ".join(cluster for file in matches for cluster in configurations[file].clusters)
        step = advice("add --cluster with one of {}, or specify a single file, as in `{}`", clusters, example)
    raise errors.Usage(
        f"this command requires a single configuration file, but the directory contains {len(matches)}",
        where=directory,
        next_step=step,
    )
