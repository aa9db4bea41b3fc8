"""Parse the `--patch` file, which contains a kustomize `patches` list with or without the top-level `patches` key.

patches:
- target: {kind: Deployment, name: web-.*}
  patch: |-
    - {op: replace, path: /spec/replicas, value: 0}
- path: storage-class.yaml  # without a target, a merge patch identifies its own object
"""

import json
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any

from backstay import errors
from backstay.formats.size_limits import SizeBudget
from backstay.kube.encryption.yaml_document import Document, Mistake, Unquoted, read_document
from backstay.kube.patches.json_patch import check_operations
from backstay.kube.patches.merge_patch import check_directives, is_deletion
from backstay.kube.printers.label_selectors import LabelSelector, read_label_selector
from backstay.kube.safe_access import group_of, mapping, text
from backstay.kube.values import Identity, JsonObject
from backstay.runtime.small_files import read_small
from backstay.text.odd_characters import SAVE_AS_UTF_8, undecodable_line

LARGEST_EXPANSION = 4 << 20
"""The maximum total size in bytes of the patches in one file, including referenced files, after YAML aliases are expanded."""
_PATTERNS = ("group", "version", "kind", "name", "namespace")
_SELECTORS = {"labelSelector": "labels", "annotationSelector": "annotations"}
_OF_KUSTOMIZATION = ("patches", "apiVersion", "kind", "metadata", "resources")
"""The kustomization fields that are accepted. Other fields, such as `images`, are rejected instead of ignored because
they would also modify objects.
"""
_OPTIONS = {"allowNameChange": ("metadata", "name"), "allowKindChange": ("kind",)}
"""The kustomize patch options, each mapped to the field that it allows a merge patch to change."""
_POSIX_CLASSES = {
    "alnum": "0-9A-Za-z", "alpha": "A-Za-z", "ascii": r"\x00-\x7f", "blank": r" \t", "cntrl": r"\x00-\x1f\x7f", "digit": "0-9",
    "graph": "!-~", "lower": "a-z", "print": " -~", "punct": r"!-/:-@\[-`{-~", "space": r"\s", "upper": "A-Z",
    "word": "0-9A-Za-z_", "xdigit": "0-9A-Fa-f",
}  # fmt: skip
"""Replacements for POSIX character classes, which Go's regular expressions support and Python's do not."""
_DOCUMENT_START = re.compile(r"^(?=---(?:\s|$))", re.MULTILINE)
_OLD_OCTAL = re.compile(r"[-+]?0[0-7]+")


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """A selector for the objects to patch.

    Each regular expression in `patterns` must match the entire value of its field, such as the kind or name.
    `selectors` contains the selectors for `labels` and `annotations`.
    """

    patterns: Mapping[str, re.Pattern[str]]
    selectors: Mapping[str, LabelSelector]

    def fits(self, identity: Identity, obj: JsonObject) -> bool:
        names = identity._asdict() | {"version": text(obj, "apiVersion").rpartition("/")[2]}
        return all(pattern.fullmatch(names[part]) for part, pattern in self.patterns.items()) and all(
            selector.fits(mapping(obj, "metadata", part)) for part, selector in self.selectors.items()
        )


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Patch:
    """One patch from a patch file. `content` is a list for a JSON patch or a map for a merge patch, and `place` is the
    file name and the patch's position in that file.
    """

    target: Target
    content: list[JsonObject] | JsonObject
    place: str
    has_target: bool = True
    """Whether the patch has an explicit `target`. A merge patch without one identifies its object by its own kind and name."""


def read_patches(file: Path) -> Iterator[Patch]:
    """Yield the patches in a file, or raise `PatchInvalid` if the file is invalid."""
    budget = SizeBudget(LARGEST_EXPANSION, "the patches, including their aliases and files,")
    document, *later = islice(_read(file), 2)
    if later:
        raise _invalid(
            f"{file}:{later[0].line('')}", "it contains more than one YAML document", "put all patches in a single list"
        )
    entries, path = document.value, ""
    if isinstance(entries, dict) and "patches" in entries:
        if unknown := [name for name in entries if name not in _OF_KUSTOMIZATION]:
            raise _invalid(
                f"{file}:{document.line(unknown[0])}", f"`{unknown[0]}` is not supported; only `patches` is allowed"
            )
        entries, path = entries["patches"], "patches"
    if not isinstance(entries, list) or not entries:
        raise _invalid(str(file), "it must contain a list of patches, each with `target` and `patch`")
    for index, entry in enumerate(entries):
        place = f"{file}:{document.line(f'{path}[{index}]')}" if document.lines else f"{file}, patch {index + 1}"
        try:
            yield from _patches(entry, file.parent, place, budget)
        except ValueError as problem:
            raise _invalid(place, str(problem)) from problem


def _patches(entry: Any, directory: Path, place: str, budget: SizeBudget) -> Iterator[Patch]:
    if isinstance(entry, dict) and "op" in entry:
        raise ValueError("JSON patch operations must be nested under `patch`, next to a `target`")
    _require_fields(entry, "a patch", ("target", "patch", "path", "options"))
    _require_fields(entry.get("options", {}), "`options`", _OPTIONS)
    budget.spend(entry)
    for content in _contents(entry, directory, budget):
        if not isinstance(content, list | dict) or not content:
            raise ValueError("the patch must be a list of operations or a map of fields to merge")
        typed = _typed(content, is_yaml_1_1=isinstance(content, list))
        json.dumps(typed, allow_nan=False)  # Reject YAML's `.inf` and `.nan`, which JSON cannot represent.
        yield _json_patch(entry, typed, place) if isinstance(typed, list) else _merge_patch(entry, typed, place)


def _json_patch(entry: JsonObject, operations: list[Any], place: str) -> Patch:
    check_operations(operations)
    if "target" not in entry:
        raise ValueError("a JSON patch requires a `target`")
    return Patch(target=_target(entry["target"]), content=operations, place=place)


def _merge_patch(entry: JsonObject, content: JsonObject, place: str) -> Patch:
    check_directives(content)
    if is_deletion(content):
        raise ValueError("a patch cannot delete an object; use --exclude to skip it")
    target = _target(entry["target"]) if "target" in entry else _named_by(content)
    # Remove the name and kind from the patch, unless its options allow them to change. Renaming is not supported, but
    # keeping these fields ensures that an attempt to rename is rejected later instead of being ignored.
    allowed = [_OPTIONS[name] for name, value in _typed(entry.get("options", {}), is_yaml_1_1=True).items() if value]
    changes = _without(content, {"apiVersion", "kind"} - {path[0] for path in allowed})
    if isinstance(content.get("metadata"), dict):
        changes["metadata"] = _without(content["metadata"], {"name", "namespace"} - {path[-1] for path in allowed})
    return Patch(target=target, content=changes, place=place, has_target="target" in entry)


def _contents(entry: JsonObject, directory: Path, budget: SizeBudget) -> Iterator[Any]:
    """Yield the content of each YAML document in the patch."""
    if ("patch" in entry) == ("path" in entry):
        raise ValueError("a patch requires either `patch` or `path`")
    if "path" in entry:
        if not text(entry, "path"):
            raise ValueError("`path` must be a file name")
        documents = _read(directory / entry["path"], budget)
    elif isinstance(entry["patch"], str):
        documents = _parse(entry["patch"])
    else:
        yield entry["patch"]
        return
    try:
        for document in documents:
            budget.spend(document.value)
            yield document.value
    except Mistake as mistake:
        raise ValueError(f"line {mistake.line} of `patch`: {mistake.why}") from mistake


def _typed(value: Any, *, is_yaml_1_1: bool) -> Any:
    """Convert unquoted YAML scalars to numbers and booleans.

    kustomize parses JSON patches, but not merge patches, as YAML 1.1, in which `on` and `y` are booleans.
    """
    if isinstance(value, Unquoted):
        word = value.text.lower()
        if value.kind == "number":
            return _number(word.replace("_", ""))
        return word in ("true", "yes", "y", "on") if is_yaml_1_1 or word in ("true", "false") else value.text
    if isinstance(value, dict):
        return {name: _typed(element, is_yaml_1_1=is_yaml_1_1) for name, element in value.items()}
    return [_typed(element, is_yaml_1_1=is_yaml_1_1) for element in value] if isinstance(value, list) else value


def _number(word: str) -> int | float:
    with suppress(ValueError):
        return int(word, 8 if _OLD_OCTAL.fullmatch(word) else 0)
    number = float(word.replace(".inf", "inf").replace(".nan", "nan"))
    return int(number) if number.is_integer() else number


def _target(given: Any) -> Target:
    _require_fields(given, "`target`", (*_PATTERNS, *_SELECTORS))
    patterns, selectors = {}, {}
    for name, value in given.items():
        if not isinstance(value, str):
            raise ValueError(f"the target's `{name}` must be a string")
        try:
            if name in _SELECTORS:
                selectors[_SELECTORS[name]] = read_label_selector(value)
            elif value:
                patterns[name] = re.compile(re.sub(r"\[:([a-z]+):\]", lambda found: _POSIX_CLASSES[found[1]], value))
        except errors.FormatError as problem:
            raise ValueError(f"the target's `{name}`: {problem.why or problem.what}") from problem
        except (re.error, KeyError, RecursionError, OverflowError) as problem:
            raise ValueError(
                f"the `{name}` field of the patch target is not a valid regular expression (use .* to match any text)"
            ) from problem
    return Target(patterns=patterns, selectors=selectors)


def _named_by(content: JsonObject) -> Target:
    names = {part: text(content, "metadata", part) for part in ("name", "namespace")}
    names |= {"kind": text(content, "kind"), "group": group_of(text(content, "apiVersion"))}
    if not (names["kind"] and names["name"]):
        raise ValueError("a merge patch requires a `target`, or must itself specify `kind` and `metadata.name`")
    patterns = {part: re.escape(name) for part, name in names.items()}
    if text(content, "apiVersion") and not names["group"]:
        # Match only the core group, because other groups can reuse a kind name, as Knative does with Service.
        patterns["group"] = "^$"
    return _target(patterns)


def _require_fields(given: Any, subject: str, known: Collection[str]) -> None:
    if not isinstance(given, dict):
        raise ValueError(f"{subject} must be a map; valid fields are {', '.join(known)}")
    if unknown := [name for name in given if name not in known]:
        raise ValueError(f"{subject} contains the unknown field `{unknown[0]}`; valid fields are {', '.join(known)}")


def _without(fields: JsonObject, names: Collection[str]) -> JsonObject:
    return {name: value for name, value in fields.items() if name not in names}


def _read(file: Path, budget: SizeBudget | None = None) -> Iterator[Document]:
    try:
        content = read_small(file).decode("utf-8-sig")
        if budget is not None:
            budget.spend(content)
        yield from _parse(content)
    except OSError as problem:
        is_inline = str(file).lstrip().startswith(("{", "["))
        step = (
            "--patch expects a file, not an inline patch; save the patch to a file and specify its path"
            if is_inline
            else "check the path"
        )
        raise errors.PatchInvalid(
            "the patch file cannot be read", where=str(file), why=problem.strerror or "", next_step=step
        ) from problem
    except UnicodeDecodeError as problem:
        place = f"{file}:{undecodable_line(problem)}"
        raise _invalid(place, "it is not valid UTF-8", SAVE_AS_UTF_8) from problem
    except Mistake as mistake:
        raise _invalid(f"{file}:{mistake.line}", mistake.why, mistake.next_step) from mistake


def _parse(content: str) -> Iterator[Document]:
    """Yield the non-empty YAML documents in `content`. Raise `Mistake` on a syntax error or if there are none."""
    if "\t" in content:
        with suppress(ValueError, RecursionError):
            yield Document(json.loads(content))  # JSON may be indented with tabs, which YAML does not allow.
            return
    is_empty = True
    lines_before = 0
    for part in _DOCUMENT_START.split(content):
        if any(line.partition("#")[0].strip() not in ("", "---") for line in part.splitlines()):
            is_empty = False
            yield read_document(part, lines_before=lines_before)
        lines_before += part.count("\n")
    if is_empty:
        yield read_document(content)


def _invalid(place: str, why: str, next_step: str = "") -> errors.BackstayError:
    return errors.PatchInvalid("the patch file is invalid", where=place, why=why, next_step=next_step)
