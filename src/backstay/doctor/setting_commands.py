"""Commands that correct etcd's settings in the file that has them, or that show the line if the right value is unknown.

Pure, except that the functions search the settings files for a value. Called by `rules` and `remedies`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from pathlib import Path

from backstay.doctor import supervisor, wrong_settings
from backstay.doctor.corrections import (
    contains,
    correct_stray_word,
    in_file,
    in_unit,
    replace_path,
    sed_pattern,
    text_of,
)
from backstay.doctor.etcd_flags import missing_in, successor_of
from backstay.doctor.facts import Facts
from backstay.doctor.wrong_settings import Mistake
from backstay.errors.suggest import Command, arguments, quoted
from backstay.errors.suggest import fragment as suggest
from backstay.host.discovery import Installation, InstallationKind

FIRST_FLAG = "{flag}"
"""A placeholder in commands for the flag that the finding is about, as a pattern that also matches the flag's ETCD_ variable."""
_FLAG = re.compile(r"(?:--|flag -|defined: -|ETCD_)([A-Za-z][\w-]+)", re.ASCII)
_STRAY = re.compile(r"""['"]([^'"\\\s]+)\\?['"] is not a valid flag""")
_ABSENT = re.compile(r'exec: \\?"(/[^"\\]+)\\?": stat ')
"""docker's message if the image lacks the program that --entrypoint names."""

Change = Callable[[str], str]
"""Takes one word of a command line, and returns the corrected word, or "" to remove the word."""


def pattern_of(evidence: str) -> str:
    """A pattern for grep and sed that finds the flag of `evidence` in manifests, units and environment files."""
    found = _FLAG.search(evidence)
    return re.sub(r"[-_]", "[-_]", found[1].lower()) if found is not None else "etcd"


def correct_setting(facts: Facts) -> str:
    """Correct all wrong settings with one command. If a right value is unknown, correct or show the first wrong setting."""
    installation = facts.installation
    assert installation is not None
    and_start = supervisor.and_start(facts)
    if installation.set_twice and installation.program is not None:
        return suggest("{}{}", _without_variables(facts, installation, installation.program), and_start)
    unknown = [name for name, _ in missing_in(facts.start.release, installation.typed)]
    if renamed := _joined(installation, (_rename(facts, installation, flag) for flag in unknown)):
        return suggest("{}{}", renamed, and_start)
    if correction := correct_stray_word(installation):
        return suggest("{}{}", correction, and_start)
    membership = wrong_settings.in_membership(installation, facts.start.addresses) if facts.has_no_data else None
    found = [*wrong_settings.in_flags(installation, facts.start.addresses), *([membership] if membership else [])]
    written = [_write(facts, installation, mistake) if mistake.right else Command("") for mistake in found]
    if corrected := _joined(installation, written):
        return suggest("{}{}", corrected, and_start)
    if _is_single_container(installation):
        return create_container_again(facts)
    if (stray := next((match[1] for line in reversed(facts.start.lines) if (match := _STRAY.search(line))), "")) != "":
        why = f"etcd gets {stray} as an argument, and it is not a flag: delete or correct it{supervisor.then_start(facts)}"
        return suggest("sudo grep -nF -e {} {}", stray, arguments(sources_of(facts)), note=why)
    note = f"correct the setting in the line that this shows{supervisor.then_start(facts)}"
    return suggest("sudo grep -inE {} {}", FIRST_FLAG, arguments(sources_of(facts)), note=note)


def correct_name(facts: Facts) -> Command:
    """Give etcd the name that --initial-cluster has for this host; empty if the name is right, or the right one is unknown."""
    installation = facts.installation
    found = wrong_settings.in_membership(installation, facts.start.addresses) if installation is not None else None
    if installation is None or found is None or found.name != "name" or not found.right:
        return Command("")
    return _write(facts, installation, found)


def write_setting(facts: Facts, name: str, right: str) -> Command:
    """Write the value `right` of the setting `name`; empty if no file contains its present value literally."""
    assert facts.installation is not None
    return _write(facts, facts.installation, Mistake("", name, right))


def _joined(installation: Installation, corrections: Iterable[Command]) -> Command:
    """All corrections, or only the first one if another one is unknown, or if each of them creates the container again."""
    found = list(dict.fromkeys(corrections))
    is_whole = all(found) and not _is_single_container(installation)
    return Command(" && ".join(found if is_whole else found[:1]))


def write_values(facts: Facts, found: Iterable[Mistake]) -> Command:
    """Write the right values of `found`; only the first one, or nothing, if no file contains a wrong value literally."""
    installation = facts.installation
    assert installation is not None
    return _joined(installation, [_write(facts, installation, mistake) for mistake in found])


def delete_flag(name: str) -> Callable[[Facts], str]:
    """A command that deletes a flag, or shows its line."""

    def command(facts: Facts) -> str:
        installation = facts.installation
        assert installation is not None
        deleted = _rename(facts, installation, name)
        return suggest("{}{}", deleted, supervisor.and_start(facts)) if deleted else correct_setting(facts)

    return command


def sources_of(facts: Facts) -> tuple[Path, ...]:
    """All files that may have etcd's settings."""
    installation = facts.installation
    return (installation.sources or (installation.found_in,)) if installation is not None else ()


def create_container_again(facts: Facts, change: Change = lambda word: word) -> str:
    """Create etcd's container again, with its data on the host and a corrected command, which must begin with `etcd`."""
    installation = facts.installation
    assert installation is not None
    lines = facts.start.lines
    absent = next((match[1] for line in reversed(lines) if (match := _ABSENT.search(line))), "")
    if absent and (named := next((file for file in sources_of(facts) if contains(file, absent)), None)):
        why = f"the image has no {absent}; docker finds `etcd` itself"
        return suggest("{}{}", replace_path(absent, "etcd", named), supervisor.and_start(facts), note=why)
    if installation.unit:
        name_program = f"s#{installation.image}#& etcd#"
        return suggest("sudo sed -i {} {}{}", name_program, installation.found_in, supervisor.and_start(facts))
    if not _is_single_container(installation):
        then = f"`command:` must begin with `etcd`{supervisor.then_start(facts)}"
        return suggest("sudo grep -n -A 5 command {}", installation.found_in, note=then)
    name, volume, copy = installation.container, Command(""), Command("")
    if "data-dir" in installation.unmounted:
        inside = Path("/", installation.flags.get("data-dir") or f"{installation.name}.etcd")
        outside = Path(f"/var/lib/{name}-data")
        volume = suggest("-v {} ", f"{outside}:{inside}")
        if not installation.start_problem:  # etcd has run, so its data is in the container
            copy = suggest("sudo docker cp {} {} && ", f"{name}:{inside}", outside)
    words = [changed for word in installation.run_again if (changed := change(word))]
    is_corrected = installation.start_problem or words != list(installation.run_again)
    why = "" if is_corrected else "correct the setting in this command before you run it"
    run = Command(" ".join(map(quoted, words)))
    return suggest("{}sudo docker rm -f {} && sudo docker run {}{}", copy, name, volume, run, note=why)


def _is_single_container(installation: Installation) -> bool:
    """Whether docker runs etcd in a container that was created without a compose file."""
    return bool(installation.container) and installation.found_in.suffix == ".json"


def _write(facts: Facts, installation: Installation, mistake: Mistake) -> Command:
    """Write the right value in place of the wrong value; empty if no file contains the wrong value literally."""
    name, wrong, right = mistake.name, installation.flags.get(mistake.name, ""), mistake.right
    if _is_single_container(installation):
        told = installation.run_again
        if not wrong:
            return Command(create_container_again(facts) + suggest(" {}", Command(f"--{name}={quoted(right)}")))
        changed = {
            argument: argument.replace(wrong, right)
            for at, argument in enumerate(told)
            if name in argument or name in told[at - 1]
        }
        return Command(create_container_again(facts, lambda word: changed.get(word, word)))
    before = f"({pattern_of(f'--{name}')}[\"' :=]+)"
    has_wrong = re.compile(f"{before}{re.escape(wrong)}", re.IGNORECASE)
    source = next((file for file in sources_of(facts) if wrong and has_wrong.search(text_of(file))), None)
    if source is not None:
        return replace_after(before, wrong, right, source)
    is_plain_unit = installation.kind is InstallationKind.SYSTEMD and not installation.image
    if wrong or not is_plain_unit or "config-file" in installation.flags:
        return Command("") if wrong else _add(facts, installation, name, right)
    variable = f"{_variable(name)}={right}"
    return drop_in(facts, [f"Environment={in_file(variable).replace('%', '%%')}"], f"90-{name}.conf")


def replace_after(before: str, wrong: str, right: str, source: Path) -> Command:
    """Write `right` in place of `wrong` where it follows `before`, a regular expression in parentheses."""
    found, put = re.sub(r"([][\\.*^$+?(){}|#])", r"\\\1", wrong), re.sub(r"([\\&#])", r"\\\1", right)
    return suggest("sudo sed -E -i {} {}", f"s#{before}{found}#\\1{put}#I", source)


def _add(facts: Facts, installation: Installation, name: str, right: str) -> Command:
    """Write a missing setting below another setting of the same member, in the same form; empty if no file has such a line.

    A compose file may have several members, so the value of the other setting must occur only once.
    """
    for source in sources_of(facts):
        lines = source.read_text(encoding="utf-8", errors="replace").splitlines() if source.is_file() else []
        for other, value in sorted(installation.flags.items()):
            for old, new in ((f"--{other}", f"--{name}"), (_variable(other), _variable(name)), (other, name)):
                whole = re.compile(rf"(\s*(?:- *)?[\"']?){re.escape(old)}((?:=|: *)[\"']?){re.escape(value)}([\"']?)")
                found = [match for line in lines if (match := whole.fullmatch(line))]
                if len(found) == 1:
                    before, between, after = found[0].groups()
                    line = f"{before}{new}{between}{right}{after}"
                    return suggest("sudo sed -i {} {}", f"/^{sed_pattern(found[0][0])}$/a\\{line}", source)
    return Command("")


def _variable(name: str) -> str:
    return f"ETCD_{name.upper().replace('-', '_')}"


def _rename(facts: Facts, installation: Installation, name: str) -> Command:
    """Replace the flag `name` by its successor. If the flag has no successor, delete it."""
    new = successor_of(name)
    if " " in new:  # two flags replace it, whose values only a person knows
        return Command("")
    value = "" if "=" in new else "\\1"  # some flags were replaced by a value of another flag
    found = rf"--?{name}((=|$)[^ \"']*)?"
    if _is_single_container(installation):
        pattern = re.compile(rf"--?{name}(=.*)?")
        return Command(
            create_container_again(
                facts, lambda word: pattern.sub(new + value, word) if pattern.fullmatch(word) else word
            )
        )
    source = next((file for file in sources_of(facts) if contains(file, f"-{name}")), None)
    if source is None:
        return Command("")
    is_list = installation.manifest is not None and not new
    change = rf"/^ *- *[\"']?--?{name}(=|[\"']?$)/d" if is_list else f"s#{found}#{new}{value if new else ''}#"
    return suggest("sudo sed -E -i {} {}", change, source)


def _without_variables(facts: Facts, installation: Installation, program: Path) -> Command:
    """For settings that a unit sets by flags and by variables: write a drop-in that keeps the flags and unsets the variables.

    In the unit, the flags often refer to these variables. So the drop-in contains the flags with their final values.
    """
    names = [_variable(name) for name in installation.set_twice]
    typed = (
        f"--{name}={installation.flags[name]}" for name in sorted(installation.typed) if name in installation.flags
    )
    start = " ".join([f"/{program.relative_to(facts.root)}", *map(in_unit, typed)])
    return drop_in(facts, [f"UnsetEnvironment={' '.join(names)}", "ExecStart=", f"ExecStart={start}"], "90-flags.conf")


def drop_in(facts: Facts, lines: list[str], name: str) -> Command:
    """Write a drop-in of etcd's unit."""
    folder = Path("/etc/systemd/system", f"{supervisor.unit_of(facts)}.d")
    written = suggest("printf '%s\\n' {} | sudo tee {}", arguments(["[Service]", *lines]), folder / name)
    return suggest("sudo mkdir -p {} && {}", folder, written)
