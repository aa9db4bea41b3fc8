"""Turn changes to etcd's settings into steps that edit a manifest, systemd unit, environment file or YAML configuration
file.

Settings can be written in too many ways to know the right edit in advance. This module therefore tries small edits in
memory, parses the result with the normal discovery code, and keeps an edit only if it has the intended effect. Comments
and formatting are preserved. If no edit passes, no repair is offered.

Templates such as Docker Compose files cannot be verified in this way, so they are edited only where there is a single
match.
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
"""New values keyed by flag name. A value of None removes the flag."""
type Edit = tuple[Path, str]
type Reader = Callable[[HostFiles], Installation | None]

_GENERATED = (InstallationKind.K3S, InstallationKind.RKE2, InstallationKind.OPENSHIFT, InstallationKind.KUBEADM_FILES)
"""Installation kinds whose etcd settings cannot be edited. They either generate the settings themselves or have none."""
_LINE_START = r"^[ \t]*(?:- *|Environment=|export )?[\"']?"


class Draft(HostFiles):
    """A view of a host's files that includes edits that have not been written to disk yet. The `read` callback returns
    the settings that etcd would have after those edits.
    """

    def __init__(self, root: Path, etcd: Installation, read: Reader | None = None) -> None:
        super().__init__(root)
        self.etcd = etcd
        self._read = read or self._discover
        self._texts: dict[Path, str] = {}
        self._titles: dict[Path, list[str]] = {}
        # Docker Compose and Podman's Quadlet generate the effective settings from the file, so edits cannot be verified
        # by reading them back.
        self._is_template = bool(etcd.container) or "/systemd/generator/" in str(etcd.found_in)

    @property
    def steps(self) -> tuple[WriteFile, ...]:
        """The repair steps that write the pending edits to disk."""
        return tuple(WriteFile.of(", ".join(self._titles[path]), path, text) for path, text in self._texts.items())

    def change(self, changes: Changes) -> bool:
        """Set or remove flags. Return False if any of the changes is not possible."""
        return self.etcd.kind not in _GENERATED and all(self._change(*change) for change in changes.items())

    def substitute(self, title: str, pattern: str, new: str, is_right: Callable[[Installation], bool]) -> bool:
        """Apply a regular expression substitution to one configuration file.

        The edit is kept only if the `is_right` callback accepts the resulting settings. Docker Compose and Quadlet
        files are edited without this check, because the resulting settings cannot be read back from them.
        """
        return self._keep_first_right_edit(title, self._substitutions(pattern, new), is_right)

    def add_drop_in(self, name: str, *lines: str) -> bool:
        """Add settings to etcd's systemd unit through a drop-in file. Return False if etcd is not run by systemd."""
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
        """Yield candidate edits that add a flag: first as a new line modelled on an existing setting, then inline
        before another flag, and finally as an environment variable in the unit.
        """
        for other, value in sorted(self.etcd.flags.items(), key=lambda flag: (flag[0] != "name", flag[0])):
            for was, added in ((f"--{other}", f"--{name}"), (variable_of(other), variable_of(name)), (other, name)):
                line = rf"({_LINE_START}){re.escape(was)}((?:=|: *)[\"']?){re.escape(value)}([\"']?,?[ \t]*\\?\r?\n)"
                yield from self._substitutions(line, rf"\g<0>\g<1>{added}\g<2>{_literal(new)}\g<3>")
        yield from self._substitutions(r"(?<=etcd) (?=--)", _literal(f" --{name}={new} "))
        if self.etcd.kind is InstallationKind.SYSTEMD and not self._is_template:
            yield self._drop_in(name, [f"Environment={in_unit(f'{variable_of(name)}={new}')}"])

    def _substitutions(self, pattern: str, new: str) -> Iterator[Edit]:
        """Yield candidate edits that replace `pattern` in etcd's configuration files.

        For each file, the candidates replace one match at a time, and finally all matches at once. Edits to Docker
        Compose and Quadlet files cannot be verified, so such a file is edited only if it has exactly one match.
        """
        compiled = re.compile(pattern, re.IGNORECASE | re.MULTILINE)
        for path in self.etcd.sources:
            if path.name == "config.v2.json" or "/systemd/generator/" in str(path):
                continue  # These files are generated by Docker or systemd.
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
    """Quote `word` for use in a systemd unit file, escaping `%`, which would otherwise start a specifier."""
    return (word if re.fullmatch(r"[\w=./:,@%$-]+", word) else json.dumps(word, ensure_ascii=False)).replace("%", "%%")


def whole_path(path: str) -> str:
    """Return a regular expression that matches `path` as a whole, so that /var/lib/etcd does not match /var/lib/etcd-restored."""
    return rf"{re.escape(path)}(?![\w.-])"


def _name_pattern(name: str) -> str:
    return rf"(?<![\w-])(?:--?|ETCD_)?{re.escape(name).replace(re.escape('-'), '[-_]')}"


def _literal(text: str) -> str:
    return text.replace("\\", r"\\")
