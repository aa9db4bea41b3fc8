"""Validate etcd's flags, environment variables and configuration file against the etcd version that will read them."""

import re
from collections.abc import Iterator
from pathlib import Path

from backstay.cluster import flag_values
from backstay.cluster.certificates.inspect import CertificatePaths, read
from backstay.cluster.flag_table import missing_in, successor_of
from backstay.cluster.flag_values import OF_SYSTEMD, REDIRECTION, Fault, Mistake
from backstay.doctor import recovery, service
from backstay.doctor.chain import Link, Role
from backstay.doctor.facts import Facts
from backstay.doctor.repairs.settings import Draft, in_unit
from backstay.doctor.repairs.steps import Repair
from backstay.doctor.rule import Advice, Decision, check, rule
from backstay.errors.findings import Finding
from backstay.errors.suggest import READ_ONLY, suggest
from backstay.findings.doctor_host import (
    DISCOVERY_FAILED,
    FLAG_INVALID,
    FLAG_SET_TWICE,
    FLAG_UNKNOWN,
    FORCE_NEW_CLUSTER,
    OWN_NAME_MISSING,
    SETTINGS_UNREADABLE,
)
from backstay.host.discovery import InstallationKind, etcd_flags
from backstay.host.discovery.urls import ADVERTISED, DEFAULT_PEER_URL
from backstay.server.settings.flag_types import variable_of

_KINDS = {
    Fault.UNREADABLE: SETTINGS_UNREADABLE,
    Fault.SET_TWICE: FLAG_SET_TWICE,
    Fault.UNKNOWN: FLAG_UNKNOWN,
    Fault.INVALID: FLAG_INVALID,
}
_DISCOVERY = frozenset({"discovery", "discovery-token", "discovery-srv"})
_GATES = "feature-gates"


@check("settings", "etcd flags, environment variables and configuration file")
def settings(facts: Facts) -> Iterator[Finding]:
    """Validate the configuration of this host's etcd.

    If k3s generates the configuration, or if etcd is healthy and has therefore accepted it, only `--force-new-cluster`
    is checked.
    """
    etcd = facts.installation
    if etcd is None or etcd.kind is InstallationKind.EXTERNAL or not (etcd.flags or etcd.strays):
        return
    where = str(etcd.found_in)
    if etcd_flags.is_on(etcd.flags, "force-new-cluster"):
        yield FORCE_NEW_CLUSTER.at(where, f"--force-new-cluster={etcd.flags['force-new-cluster']}")
    if facts.serves or etcd.kind is InstallationKind.K3S:
        return
    for fault, why in flag_values.refusals(etcd, facts.release, facts.addresses):
        yield _KINDS[fault].at(etcd.flags.get("config-file", where) if fault is Fault.UNREADABLE else where, why)
    if (unlisted := _membership_mistake(facts)) is not None:
        yield OWN_NAME_MISSING.at(where, str(unlisted))
    for name in sorted(_DISCOVERY & etcd.flags.keys()) if facts.has_no_data else ():
        own = f"{etcd.name}={etcd.flags.get(ADVERTISED, DEFAULT_PEER_URL)}"
        evidence = (
            f"discovery with --{name}={etcd.flags[name]} does not return a member list; use "
            f"--initial-cluster={own},... instead"
        )
        yield DISCOVERY_FAILED.at(where, evidence)


def _membership_mistake(facts: Facts) -> Mistake | None:
    """Return the error in the bootstrap flags, if any. etcd reads `--initial-cluster` only when it has no data."""
    etcd = facts.installation
    if etcd is None or not facts.has_no_data:
        return None
    return flag_values.in_membership(etcd, facts.addresses) or (flag_values.in_joining(etcd) if facts.is_new else None)


@rule(Link.PROCESS, "settings-wrong", SETTINGS_UNREADABLE)
def unreadable(facts: Facts, proof: Finding) -> Advice:
    """Suggest printing the configuration file with tabs made visible, because YAML does not allow them for indentation."""
    path = facts.installation.paths.get("config-file") if facts.installation is not None else None
    return (
        Decision(proof.remedy, suggest(READ_ONLY, "sudo cat -nT {}", path)) if path else service.by_hand(facts, proof)
    )


@rule(
    Link.PROCESS,
    "settings-wrong",
    FLAG_SET_TWICE,
    FLAG_UNKNOWN,
    FLAG_INVALID,
    summary=lambda facts: "etcd exits immediately because its configuration is invalid",
)
def refused(facts: Facts, proof: Finding) -> Advice:
    """Fix each invalid setting whose correct value can be determined on this host."""

    def edit(draft: Draft) -> bool:
        _drop_variables(draft)
        _drop_stray_word(draft)
        for name, _ in missing_in(facts.release, draft.etcd.typed):
            _rename(draft, name)
        for name in dict.fromkeys(mistake.name for mistake in flag_values.mistakes(draft.etcd, facts.addresses)):
            found = (mistake for mistake in flag_values.mistakes(draft.etcd, facts.addresses) if mistake.name == name)
            if (mistake := next(found, None)) is not None and mistake.right != "":
                draft.change({name: mistake.right})
        _add_certificates(draft)
        return bool(draft.steps)

    return service.repair(facts, proof, "fix the etcd configuration", edit=edit)


@rule(Link.MEMBER, "settings-wrong", OWN_NAME_MISSING, DISCOVERY_FAILED)
def cannot_begin(facts: Facts, proof: Finding) -> Advice:
    """Fix the bootstrap flags of a new member. If the member has lost its data, advise restoring it first, because etcd
    would otherwise create an empty cluster.
    """
    mistake = _membership_mistake(facts)
    changes = {mistake.name: mistake.right} if mistake is not None and mistake.right else {}
    if facts.is_new:
        return service.repair(facts, proof, "fix the etcd configuration", settings=changes)
    if "name" in changes and facts.serving_peers and facts.installation is not None and not facts.is_pod:
        # Fix the member name first, because `recover` cannot join the cluster while this host is configured with
        # another member's name.
        draft = Draft(facts.root, facts.installation)
        if draft.change(changes):
            return Repair("give this member the correct name without starting it", draft.steps)
    return recovery.restore(facts)


@rule(Link.PROCESS, "settings-wrong", FORCE_NEW_CLUSTER, role=Role.RISK)
def forced(facts: Facts, proof: Finding) -> Advice:
    """Remove `--force-new-cluster` from etcd's configuration."""
    return service.repair(facts, proof, "delete --force-new-cluster", settings={"force-new-cluster": None})


def _rename(draft: Draft, name: str) -> None:
    """Replace an unsupported flag with its successor, or delete the flag if it has none.

    A flag that was split into two is left unchanged, because the operator must choose the values.
    """
    new, equals, value = successor_of(name).removeprefix("--").partition("=")
    old = draft.etcd.flags.get(name, "true")
    if " " in new:
        return
    if new == _GATES:
        value = ",".join(filter(None, (draft.etcd.flags.get(_GATES), value.replace("=true", f"={old}"))))
    is_kept = bool(new) and (new == _GATES or not equals or old == "true")
    if not is_kept or draft.change({new: value or old}):
        draft.change({name: None})


def _drop_variables(draft: Draft) -> None:
    """Remove environment variables that duplicate a flag.

    In a systemd unit, the flags often refer to these variables and would lose their values. The drop-in that unsets the
    variables therefore also repeats the flags with the values filled in.
    """
    etcd = draft.etcd
    if etcd.set_twice and etcd.program is not None:
        flags = (in_unit(f"--{name}={etcd.flags[name]}".replace("$", "$$")) for name in sorted(etcd.typed))
        unset, start = " ".join(map(variable_of, etcd.set_twice)), " ".join([draft.host_path(etcd.program), *flags])
        draft.add_drop_in("flags", f"UnsetEnvironment={unset}", "ExecStart=", f"ExecStart={start}")
    for name in draft.etcd.set_twice:
        draft.substitute(
            f"delete {variable_of(name)}",
            rf"^ *- name: [\"']?{variable_of(name)}[\"']?\r?\n +value: .*\n",
            "",
            # The default argument binds the current `name`, but mypy cannot infer the type of a lambda that has one.
            lambda after, name=name: name not in after.set_twice and after.flags == etcd.flags,  # type: ignore[misc]
        )


def _drop_stray_word(draft: Draft) -> None:
    """Fix a systemd unit that passes a stray argument to etcd."""
    for word in draft.etcd.strays[:1]:
        if word == "\\":
            pattern, new = r"\\[\\ \t]+$", r"\\"
        elif OF_SYSTEMD.match(word):
            pattern, new = rf"\\\n(?= *{re.escape(word)})", r"\n"
        elif REDIRECTION.match(word):
            pattern, new = rf" *{re.escape(word)}.*", ""
        else:
            return
        draft.substitute(f"remove `{word}` from the etcd flags", pattern, new, lambda after: not after.strays)


def _add_certificates(draft: Draft) -> None:
    """If a private key is configured without a certificate, add the flag for the matching certificate in the same directory."""
    for side in ("", "peer-"):
        key, configured = draft.etcd.paths.get(f"{side}key-file"), draft.etcd.flags.get(f"{side}key-file", "")
        if key is not None and not draft.etcd.flags.get(f"{side}cert-file"):
            names = (f"{key.stem}.crt", f"{key.stem.removesuffix('-key')}.pem")
            fitting = [name for name in names if read(CertificatePaths("", key.with_name(name), key)).key_fits]
            draft.change({f"{side}cert-file": str(Path(configured).with_name(name)) for name in fitting[:1]})
