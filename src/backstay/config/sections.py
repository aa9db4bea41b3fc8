"""Converts the tables of `backstay.toml` into a `Configuration`.

Parsing continues after an error. An invalid value is reported and skipped, normally without further errors for values
that depend on it.
"""

import json
import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from backstay.blobs.location import parse_location
from backstay.config import values
from backstay.config.model import Cluster, Configuration, Form, RepositoryEntry
from backstay.config.problems import PAGE, KeyPath, Mistake, Wrong, Wrongs, element, one_of, shown
from backstay.config.settings import Reader, Setting, settings_of
from backstay.config.tiers import TIER_SETTINGS, Contradiction, required_keys, tier_of
from backstay.config.toml_lines import line_of
from backstay.policy.tiers import BUILT_IN, Tier
lazy from backstay.config.hints import instead_of

HOST_SETTINGS = settings_of(Configuration)
"""The top-level settings, which apply to the host."""
SECTIONS = {"clusters": settings_of(Cluster), "repositories": settings_of(RepositoryEntry), "tiers": TIER_SETTINGS}
"""The settings allowed in each kind of `[SECTION.NAME]` table."""
_KEYS = {"": (*SECTIONS, *HOST_SETTINGS), **{section: tuple(settings) for section, settings in SECTIONS.items()}}
"""The known keys in each section."""


@dataclass(slots=True)
class DocumentReader:
    """Validates the values in a TOML document and collects the errors with their line numbers."""

    lines: Mapping[KeyPath, int]
    mistakes: list[Mistake] = field(default_factory=list)

    def configuration(self, document: Mapping[str, Any]) -> Configuration:
        self.known((), document, _KEYS[""])
        tiers = {**dict.fromkeys(BUILT_IN), **self.section(document, "tiers", self.tier)}
        every_tier = {name: BUILT_IN.get(name) or tier for name, tier in tiers.items()}
        repositories = self.section(document, "repositories", self.repository)
        self.places(repositories)
        clusters = self.section(
            document, "clusters", lambda path, table: self.cluster(path, table, every_tier, repositories)
        )
        host = {
            key: self.value((key,), document[key], setting.read)
            for key, setting in HOST_SETTINGS.items()
            if key in document
        }
        return Configuration(_made(clusters), _made(repositories), _made(every_tier), **host)

    def section(
        self, document: Mapping[str, Any], section: str, read_one: Callable[[KeyPath, Any], Any]
    ) -> dict[str, Any]:
        """Return the entries of a section, keyed by name. An entry maps to None if its errors prevent it from being built."""
        entries = document.get(section, {})
        example = f"[{section}.NAME]"
        if not isinstance(entries, dict):
            self.note(
                (section,),
                Wrong(
                    f"`{section}` must be a table",
                    f"tables {example}",
                    f"start each table with a header such as {example}",
                ),
            )
            return {}
        found: dict[str, Any] = {}
        if nameless := without_name(section, entries, _KEYS[section]):
            self.note((section,), nameless)
            entries = {name: entry for name, entry in entries.items() if isinstance(entry, dict)}
        for name, entry in entries.items():
            path = (section, name)
            if (whole := whole_name(name, entry, _KEYS[section])) != name:
                found[whole] = None
                self.note(path, divided(section, whole))
                continue
            found[name] = None
            self.value(path, name, lambda text: values.name(text, "main"))
            if isinstance(entry, dict):
                found[name] = read_one(path, entry)
            else:
                self.note(path, not_a_table(section, name, entry))
        return found

    def tier(self, path: KeyPath, table: Mapping[str, Any]) -> Tier | None:
        name = path[-1]
        if name in BUILT_IN:
            hint = f'rename the tier to own-{name} and add like = "{name}" to inherit the built-in settings'
            self.note(path, Wrong(f"`{name}` is a built-in tier and cannot be modified", "a different name", hint))
            return None
        required = required_keys(table)
        fields = self.keys(path, table, TIER_SETTINGS, required=required)
        if any(key not in fields for key in (*required, *table) if key in TIER_SETTINGS):
            return None
        try:
            return tier_of(name, fields)
        except Contradiction as problem:
            self.note((*path, problem.key), Wrong(str(problem), "compatible values", problem.hint))
            return None

    def repository(self, path: KeyPath, table: Mapping[str, Any]) -> RepositoryEntry | None:
        fields = self.keys(path, table, SECTIONS["repositories"])
        plain = fields.get("form") is Form.PLAIN
        if plain and "recipients" not in table:
            self.missing(
                path,
                "recipients",
                'list the public keys to encrypt this repository\'s files to: set recipients = ["age1..."]',
            )
        if "recipients" in table and ("form" not in table or fields.get("form") is Form.REPOSITORY):
            problem = "a repository's recipients are stored in the repository itself, not in this file"
            hint = 'remove `recipients` and use `backstay recipient add`, or set form = "plain"'
            self.note((*path, "recipients"), Wrong(problem, '`recipients` only with `form = "plain"`', hint))
        if not plain and "every" in table and not ("form" in table and "form" not in fields):
            problem = "the backup interval for a repository is set by the cluster's tier"
            self.note(
                (*path, "every"),
                Wrong(
                    problem,
                    '`every` only with `form = "plain"`',
                    "remove `every`, or choose a different tier for the cluster",
                ),
            )
        for key in ("lock", "requires_copy"):
            if plain and key in table:
                self.note(
                    (*path, key),
                    Wrong(f"plain files do not support `{key}`", f"`{key}` only for repositories", f"remove `{key}`"),
                )
        every, keep = fields.get("every"), fields.get("keep")
        if every is not None and keep is not None and keep.length < every.length:
            problem = f"files are kept for {keep}, but a new file is written only every {every}"
            self.note((*path, "keep"), Wrong(problem, f"at least {every}", f'set keep = "{every}" or longer'))
        if plain and "identity" in table:
            problem = "`identity` has no effect on plain files, which you decrypt with age or gpg"
            self.note((*path, "identity"), Wrong(problem, "`identity` only for repositories", "remove `identity`"))
        return RepositoryEntry(path[-1], **fields) if "location" in fields else None

    def places(self, repositories: Mapping[str, RepositoryEntry | None]) -> None:
        first: dict[tuple[object, ...], str] = {}
        for name, entry in repositories.items():
            if entry is not None and (other := first.setdefault(location_key(entry.location), name)) != name:
                problem = (
                    f"repository `{other}` has the same location, so the second repository does not add redundancy"
                )
                hint = f"remove one of the two repositories, or give `{name}` a different location"
                self.note(
                    ("repositories", name, "location"), Wrong(problem, "a different location for each repository", hint)
                )

    def cluster(
        self,
        path: KeyPath,
        table: Mapping[str, Any],
        tiers: Mapping[str, Tier | None],
        repositories: Mapping[str, RepositoryEntry | None],
    ) -> Cluster | None:
        settings = dict(SECTIONS["clusters"])
        # These settings refer to other tables in the file.
        for key, known in (("tier", tiers), ("repositories", repositories)):
            settings[key] = settings[key]._replace(read=partial(settings[key].read, known=known))
        fields = self.keys(path, table, settings)
        for given, other in (("cert", "key"), ("key", "cert")):
            if given in table and other not in table:
                wrong = Wrong(
                    f"`{other}` is missing", "both `cert` and `key`, or neither", f'add {other} = "/PATH/OF/FILE"'
                )
                self.note((*path, given), wrong)
        if "companion_recipients" in table and "companions" not in table:
            hint = 'add companions = ["kubeadm"], or remove `companion_recipients`'
            self.note(
                (*path, "companion_recipients"),
                Wrong("`companions` is missing", "both `companions` and `companion_recipients`, or neither", hint),
            )
        self._check_defragmentation(path, table)
        tier = tiers.get(fields.pop("tier", ""))
        self._check_retention(path, tier, [repositories.get(name) for name in fields.get("repositories", ())])
        listed = [repositories[name] for name in fields.pop("repositories", ())]
        entries = tuple(entry for entry in listed if entry is not None)
        if tier is None or not entries or "endpoints" not in fields:
            return None
        if fields.get("keep_changes") and any(entry.form is Form.REPOSITORY for entry in entries):
            tier = tier.keeping_changes(fields["keep_changes"])
        if fields.get("defragment"):
            fields["defragment"] = replace(fields["defragment"], zone=tier.zone)
        return Cluster(path[-1], tier=tier, repositories=entries, **fields)

    def _check_defragmentation(self, path: KeyPath, table: Mapping[str, Any]) -> None:
        for key in ("defragment_threshold", "defragment_accept_pause"):
            if key in table and "defragment" not in table:
                hint = f'add a schedule such as defragment = "0 3 * * 0", or remove `{key}`'
                self.note((*path, key), Wrong("`defragment` is missing", f"`{key}` only with `defragment`", hint))

    def _check_retention(self, path: KeyPath, tier: Tier | None, entries: Collection[RepositoryEntry | None]) -> None:
        """Report repositories whose retention period is too short, or that set `requires_copy` although the cluster has
        no second repository.
        """
        known = [repository for repository in entries if repository is not None]
        if tier is None or len(known) < len(entries):
            return
        whole = [repository_entry for repository_entry in known if repository_entry.form is Form.REPOSITORY]
        if whole and all(repository_entry.keeps(tier).length < tier.keep.length for repository_entry in whole):
            problem = (
                f"tier `{tier.name}` requires backups to be kept for {tier.keep}, but all of the cluster's "
                "repositories have a shorter retention period"
            )
            hint = f'in one of these repositories, remove `keep` or set keep = "{tier.keep}"'
            self.note((*path, "repositories"), Wrong(problem, f"a repository that keeps backups for {tier.keep}", hint))
        for entry in whole:
            if entry.keeps(tier).length < tier.every.length:
                problem = (
                    f"`{entry.name}` keeps backups for {entry.keep}, but a new backup is taken only every {tier.every}"
                )
                hint = f'set keep = "{tier.every}" or longer in [repositories.{entry.name}]'
                self.note((*path, "repositories"), Wrong(problem, f"a retention period of at least {tier.every}", hint))
            if entry.requires_copy and len(whole) == 1:
                problem = (
                    f"backups can be deleted from `{entry.name}` only if another repository has a copy, but this "
                    "cluster does not have another repository"
                )
                hint = f"add a second repository to the cluster, or remove `requires_copy` from [repositories.{entry.name}]"
                self.note((*path, "repositories"), Wrong(problem, "a second repository", hint))

    def keys(
        self, path: KeyPath, table: Mapping[str, Any], settings: Mapping[str, Setting], required: Collection[str] = ()
    ) -> dict[str, Any]:
        """Validate a table and return its valid settings, reporting unknown, missing and invalid keys."""
        meant = self.known(path, table, tuple(settings))
        always_required = (key for key, setting in settings.items() if setting.is_required)
        for key in (*always_required, *required):
            if key not in table and key not in meant:
                rest = 'or like = "production" to inherit all missing keys' if path[0] == "tiers" else f"see {PAGE}"
                self.missing(path, key, f"write {key} = ..., {rest}")
        found: dict[str, Any] = {}
        for key in table:
            if key in settings and (value := self.value((*path, key), table[key], settings[key].read)) is not None:
                found[key] = value
        return found

    def known(self, path: KeyPath, table: Mapping[str, Any], known: tuple[str, ...]) -> set[str]:
        """Report each unknown key in a table, and return the known keys that the user probably intended."""
        meant: set[str] = set()
        for key in table:
            if key not in known:
                instead = instead_of(path, key, _KEYS)
                meant.add(instead.meant)
                self.note((*path, key), Wrong("unknown key", one_of(known), instead.hint))
        return meant

    def missing(self, path: KeyPath, key: str, hint: str) -> None:
        self.note(path, Wrong(f"`{key}` is missing", f"a key `{key}`", hint))

    def value(self, path: KeyPath, value: Any, reader: Reader) -> Any:
        try:
            return reader(value)
        except Wrong as wrong:
            self.note(path, wrong)
        except Wrongs as several:
            for index, mistake in several.by_index.items():
                self.note((*path, element(index)), mistake)
        return None

    def note(self, path: KeyPath, wrong: Wrong) -> None:
        line = line_of(self.lines, path)
        self.mistakes.append(Mistake(line, _dotted(path), wrong.problem, wrong.expected, wrong.suggestion))


def location_key(location: str) -> tuple[object, ...]:
    """Return a normalised key that is the same for most spellings of a storage location."""
    where = parse_location(location)
    other = tuple(where.parameters.get(parameter, "") for parameter in ("endpoint", "account"))
    return (where.scheme, where.host, where.port, where.path.rstrip("/"), *other)


def _dotted(path: KeyPath) -> str:
    parts = (part if re.fullmatch(r"[A-Za-z0-9_-]+|\[\d+\]", part) else shown(part) for part in path)
    return ".".join(parts).replace(".[", "[")


def _made(entries: Mapping[str, Any]) -> dict[str, Any]:
    return {name: entry for name, entry in entries.items() if entry is not None}


# --- names of tables ---
# Detects table headers in backstay.toml whose name is missing or contains unquoted dots, and suggests the correct
# header.


_EXAMPLES = {"clusters": "etcd", "repositories": "near", "tiers": "own"}


def without_name(section: str, entries: Mapping[str, Any], known: Collection[str]) -> Wrong | None:
    """Return an error if settings appear directly under a header such as `[clusters]` instead of `[clusters.NAME]`, or
    None otherwise.
    """
    if not any(key in known and not isinstance(value, Mapping) for key, value in entries.items()):
        return None
    own = entries.get("name")
    name = own if isinstance(own, str) and own.isascii() and own.isalnum() else _EXAMPLES[section]
    return Wrong(
        f"the table [{section}] contains settings, but its header is missing a name",
        f"a table [{section}.NAME]",
        f"use the header [{section}.{name}]",
    )


def whole_name(name: str, entry: object, known: Collection[str]) -> str:
    """Reconstruct a table name that contains unquoted dots. TOML parses `[clusters.prod.example]` as a table nested
    inside `prod`.
    """
    while isinstance(entry, Mapping) and entry:
        if any(key in known or not isinstance(value, Mapping) for key, value in entry.items()):
            break
        part, entry = next(iter(entry.items()))
        name = f"{name}.{part}"
    return name


def divided(section: str, name: str) -> Wrong:
    """Return the error for a table name that contains unquoted dots."""
    return Wrong(
        f"the name {shown(name)} contains a dot",
        "a quoted name",
        f"use the header [{section}.{json.dumps(name)}]",
    )


def not_a_table(section: str, name: str, entry: object) -> Wrong:
    """Return the error for an entry that should be a table but is a single value, such as a bare repository location."""
    hint = f"start the table with the header [{section}.{name}]"
    if section == "repositories" and isinstance(entry, str) and "/" in entry:
        hint += " and set location = ... under it"
    # Do not quote a value that contains `@`, because it may include a password.
    what = "the value" if isinstance(entry, str) and "@" in entry else shown(entry)
    return Wrong(f"{what} is not a table", f"a table [{section}.NAME]", hint)
