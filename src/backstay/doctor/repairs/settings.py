"""Turns a change of etcd's settings into steps that write files: a manifest, a unit, a file of variables, or YAML.

There are too many ways to write a setting to know the right edit in advance. So this module tries small edits on a copy in memory,
reads the result as discovery reads the host, and keeps an edit only if exactly the wanted setting has changed. Comments and layout
stay. If no edit passes, there is no repair.
"""

import contextlib
import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path

from backstay.doctor.repairs.steps import WriteFile, text_of
from backstay.host.discovery import HostFiles, Installation, InstallationKind, discover, systemd_unit
from backstay.server.settings.flag_types import variable_of

type Changes = Mapping[str, str | None]
"""New values by the name of the flag; None deletes the flag."""
type Edit = tuple[Path, str]
type Reader = Callable[[HostFiles], Installation | None]

_GENERATED = (InstallationKind.K3S, InstallationKind.RKE2, InstallationKind.OPENSHIFT, InstallationKind.KUBEADM_FILES)
"""These write etcd's settings themselves, or have none."""
_LINE_START = r"^[ \t]*(?:- *|Environment=|export )?[\"']?"


class Draft(HostFiles):
    """The files of a host with edits that are not written yet. `read` returns the settings that `etcd` would have with them."""

    def __init__(self, root: Path, etcd: Installation, read: Reader | None = None) -> None:
        super().__init__(root)
        self.etcd = etcd
        self._read = read or self._discover
        self._texts: dict[Path, str] = {}
        self._titles: dict[Path, list[str]] = {}
        # docker compose and Podman's Quadlet make the real settings from the file, so an edit of it cannot be read back.
        self._is_template = bool(etcd.container) or "/systemd/generator/" in str(etcd.found_in)

    @property
    def steps(self) -> tuple[WriteFile, ...]:
        """The steps that write all edits."""
        return tuple(WriteFile.of(", ".join(self._titles[path]), path, text) for path, text in self._texts.items())

    def change(self, changes: Changes) -> bool:
        """Set or delete flags. Returns False if one of the changes is not possible."""
        return self.etcd.kind not in _GENERATED and all(self._change(*change) for change in changes.items())

    def substitute(self, title: str, pattern: str, new: str, is_right: Callable[[Installation], bool]) -> bool:
        """Replace a regular expression in one file with settings, if the result `is_right`."""
        return self._keep_first_right_edit(title, self._substitutions(pattern, new), is_right)

    def add_drop_in(self, name: str, *lines: str) -> bool:
        """Add settings to etcd's unit. Returns False if etcd has no unit."""
        if self.etcd.kind is not InstallationKind.SYSTEMD:
            return False
        path, text = self._drop_in(name, lines)
        self._texts[path] = text
        self._titles[path] = [f"set {lines[0]}"]
        self.etcd = self._read(self) or self.etcd
        return True

    def read_bytes(self, host_path: str) -> bytes:
        text = self._texts.get(self.path(host_path))
        return super().read_bytes(host_path) if text is None else text.encode(errors="surrogateescape")

    def names(self, host_path: str, pattern: str = "*") -> list[str]:
        new = (path for path in self._texts if path.parent == self.path(host_path) and path.match(pattern))
        return sorted({*super().names(host_path, pattern), *map(self.host_path, new)})

    def is_file(self, host_path: str) -> bool:
        return self.path(host_path) in self._texts or super().is_file(host_path)

    def _change(self, name: str, new: str | None) -> bool:
        old = self.etcd.flags.get(name)
        before = self.etcd
        wanted = {flag: value for flag, value in {**before.flags, name: new}.items() if value is not None}
        if new is None:
            title = f"delete --{name}"
            edits = self._deletions(name, old or "")
        elif old is None:
            title = f"add --{name}={new}"
            edits = self._additions(name, new)
        else:
            title = f"set --{name}={new}"
            edits = self._substitutions(f"({_name_pattern(name)}[\"' :=]+){re.escape(old)}", rf"\g<1>{_literal(new)}")
        return old == new or self._keep_first_right_edit(
            title,
            edits,
            lambda etcd: (etcd.flags, etcd.strays, etcd.set_twice) == (wanted, before.strays, before.set_twice),
        )

    def _deletions(self, name: str, old: str) -> Iterator[Edit]:
        setting = rf"{_name_pattern(name)}(?:[\"' :=]+{re.escape(old)})?(?![\w-])"
        yield from self._substitutions(rf"{_LINE_START}{setting}[\"']?,?[ \t]*\\?\r?\n", "")
        yield from self._substitutions(f" ?{setting}", "")
        yield from self._substitutions(f" ?{setting}[\"']", "")

    def _additions(self, name: str, new: str) -> Iterator[Edit]:
        """Below a line with another setting and in its form, else before another flag, else as a variable of the unit."""
        for other, value in sorted(self.etcd.flags.items(), key=lambda flag: (flag[0] != "name", flag[0])):
            for was, added in ((f"--{other}", f"--{name}"), (variable_of(other), variable_of(name)), (other, name)):
                line = rf"({_LINE_START}){re.escape(was)}((?:=|: *)[\"']?){re.escape(value)}([\"']?,?[ \t]*\\?\r?\n)"
                yield from self._substitutions(line, rf"\g<0>\g<1>{added}\g<2>{_literal(new)}\g<3>")
        yield from self._substitutions(r"(?<=etcd) (?=--)", _literal(f" --{name}={new} "))
        if self.etcd.kind is InstallationKind.SYSTEMD and not self._is_template:
            yield self._drop_in(name, [f"Environment={in_unit(f'{variable_of(name)}={new}')}"])

    def _substitutions(self, pattern: str, new: str) -> Iterator[Edit]:
        """One edit for each match, and then one for all matches of a file. In a template, the only match."""
        compiled = re.compile(pattern, re.IGNORECASE | re.MULTILINE)
        for path in self.etcd.sources:
            if path.name == "config.v2.json" or "/systemd/generator/" in str(path):
                continue  # docker and systemd write these files
            text = self._texts.get(path) or text_of(path) or ""
            matches = list(compiled.finditer(text))
            if len(matches) == 1 or not self._is_template:
                yield from (
                    (path, text[: match.start()] + match.expand(new) + text[match.end() :]) for match in matches
                )
            if len(matches) > 1 and not self._is_template:
                yield path, compiled.sub(new, text)

    def _keep_first_right_edit(
        self, title: str, edits: Iterable[Edit], is_right: Callable[[Installation], bool]
    ) -> bool:
        before = self._texts
        for path, text in edits:
            self._texts = {**before, path: text}
            with contextlib.suppress(OSError, ValueError):
                etcd = self.etcd if self._is_template else self._read(self)
                if etcd is not None and (self._is_template or is_right(etcd)):
                    self.etcd = etcd
                    self._titles.setdefault(path, []).append(title)
                    return True
        self._texts = before
        return False

    def _drop_in(self, name: str, lines: Iterable[str]) -> Edit:
        path = self.path(f"{systemd_unit.DIRECTORIES[0]}/{self.etcd.unit}.d/repaired-by-backstay-{name}.conf")
        return path, "".join(f"{line}\n" for line in ("[Service]", *lines))

    def _discover(self, files: HostFiles) -> Installation | None:
        return next(
            (etcd for etcd in discover(self.root, files=files).found if etcd.found_in == self.etcd.found_in), None
        )


def in_unit(word: str) -> str:
    """`word` as one word of a unit file, in which % begins a specifier."""
    return (word if re.fullmatch(r"[\w=./:,@%$-]+", word) else json.dumps(word, ensure_ascii=False)).replace("%", "%%")


def whole_path(path: str) -> str:
    """A regular expression for a path, which does not match the beginning of /var/lib/etcd-restored for /var/lib/etcd."""
    return rf"{re.escape(path)}(?![\w.-])"


def _name_pattern(name: str) -> str:
    return rf"(?<![\w-])(?:--?|ETCD_)?{re.escape(name).replace(re.escape('-'), '[-_]')}"


def _literal(text: str) -> str:
    return text.replace("\\", r"\\")
