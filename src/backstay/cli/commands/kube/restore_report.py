"""The plan and the result of `kube restore`, as text for people and as data."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.object_changes import value_text
from backstay.cli.output.tables import printable
from backstay.kube.compare import MISSING, FieldChange
from backstay.kube.compare.redaction import hidden_field
from backstay.kube.redaction import is_secret
from backstay.kube.resources import is_of_kubernetes
from backstay.kube.restore.steps import Action, Plan, Step
from backstay.kube.restore.volumes import Fate
from backstay.kube.safe_access import text
from backstay.kube.secret_values import SecretValues
from backstay.text.plural import counted, plural

_ROLES = "roles or bindings"
_GROUPS = {
    "persistentvolumeclaims": "claims", "serviceaccounts": "accounts", "services": "services", "secrets": "secrets",
    "configmaps": "configmaps", "pods": "workloads", "replicationcontrollers": "workloads",
    "roles.rbac.authorization.k8s.io": _ROLES, "rolebindings.rbac.authorization.k8s.io": _ROLES,
    "clusterroles.rbac.authorization.k8s.io": _ROLES, "clusterrolebindings.rbac.authorization.k8s.io": _ROLES,
}  # fmt: skip
_ORDER = ("claims", "accounts", _ROLES, "services", "secrets", "configmaps", "custom objects", "workloads", "others")
_MOST_NAMED = 10


def plan_text(plan: Plan) -> str:
    """The plan: what is created, what stays, and what a person must know before the restore."""
    create = list(plan.of(Action.CREATE))
    lines = []
    if create:
        lines += [f"CREATE  {_counted(create)}", "        (--dry-run -o json lists them)"]
    for action, what in ((Action.FINISH, "FINISH  "), (Action.OVERWRITE, "OVERWRITE  ")):
        if steps := list(plan.of(action)):
            lines.append(f"{what}{_named(map(_title, steps))}")
    if kept := sum(1 for _ in plan.of(Action.KEEP)):
        lines.append(f"KEEP    {kept} {plural(kept, 'is', 'are')} as in the backup")
    conflicts = list(plan.of(Action.CONFLICT))
    if conflicts:
        lines += ["", "CONFLICT  stays as it is, unless you add --overwrite TYPE/NAME", *_differing(conflicts)]
    if plan.volumes:
        lines += ["", "VOLUMES", *_volumes(plan)]
    again = [_title(step) for step in create if step.identity.group_resource == "jobs.batch"]
    tokens = [_title(step) for step in create if text(step.stored, "type") == "kubernetes.io/service-account-token"]
    noted = [
        f"{_title(step)}: {step.why}" for step in create if step.identity.group_resource == "services" and step.why
    ]
    missed = [step for step in plan.of(Action.LEAVE) if step.problem]
    stale = [
        f"{_title(step)} has the former uid of {', '.join(map(str, step.former_uids))}"
        for step in create
        if step.former_uids
    ]
    if again or tokens or noted or stale or missed:
        lines.append("")
    if again:
        lines.append(f"RUNS AGAIN  {_named(again)}")
    if tokens:
        lines.append(f"NEW TOKEN   {_named(tokens)}: clients that use the old one need the new one")
    if noted:
        lines.append(f"NEW ADDRESS  {_named(noted)}")
    if stale:
        lines.append(f"OLD UID     {_named(stale)}: the server gives new uids, so change it afterwards")
    if missed:
        lines += [
            "NOT RESTORED",
            *(f"  {_title(step)}  {printable(step.why)}" for step in missed[:_MOST_NAMED]),
            *_more(missed),
        ]
    return "\n".join(lines)


def result_text(plan: Plan, whole: int) -> str:
    """The number of restored objects, then the objects that differ from the backup or still contain another object's old uid."""
    if not plan.writing and not any(plan.of(Action.CONFLICT)):
        return "Nothing to restore."
    done = [written for written in plan.writing if written.is_done]
    lines = [f"{counted(len(done), 'object')} restored, {whole} as in the backup"]
    for step in done:
        if step.fields or step.problem:
            lines += _step_lines(step)
    uids = {written.reference: text(written.living, "metadata", "uid") for written in done}
    for step in done:
        lines += [
            f"  {_title(step)}  has the former uid of {reference}; the new one is {uids[reference]}"
            for reference in step.former_uids
            if uids.get(reference)
        ]
    return "\n".join(lines)


def plan_plain(plan: Plan) -> list[Plain]:
    """All steps as data."""
    return [
        {
            "action": step.action.value,
            "resource": step.identity.group_resource,
            "namespace": step.identity.namespace,
            "name": step.identity.name,
            "why": step.why,
            "fields": [_field(field) for field in shown_fields(step)],
            "problem": step.problem,
            "volume": _fate(plan, step),
            "formerUids": [str(uid) for uid in step.former_uids],
        }
        for step in plan.steps
    ]


def shown_fields(step: Step) -> Sequence[FieldChange]:
    """The differences without the values of Secrets."""
    if not is_secret(step.identity, step.stored):
        return step.fields
    values = SecretValues(step.stored, step.living)
    return [hidden_field(field, values) for field in step.fields]


def _fate(plan: Plan, step: Step) -> str:
    if step.identity.group_resource != "persistentvolumeclaims":
        return ""
    fate = plan.volumes.get(f"{step.identity.namespace}/{step.identity.name}")
    return fate.name.lower() if fate is not None else ""


def _field(field: FieldChange) -> Plain:
    values = (("before", field.before), ("after", field.after))
    return {"path": field.path, **{name: value for name, value in values if value is not MISSING}}


def _counted(steps: Iterable[Step]) -> str:
    counts = Counter(map(_group, steps))
    return ", ".join(
        f"{counts[name]} {name if counts[name] > 1 else name.removesuffix('s')}" for name in _ORDER if counts[name]
    )


def _group(step: Step) -> str:
    if not is_of_kubernetes(step.identity.group):
        return "custom objects"
    return _GROUPS.get(step.identity.group_resource) or (
        "workloads" if step.identity.group in ("apps", "batch") else "others"
    )


def _differing(steps: Sequence[Step]) -> Iterator[str]:
    for step in steps[:_MOST_NAMED]:
        yield from _step_lines(step)
    yield from _more(steps)


def _step_lines(step: Step) -> Iterator[str]:
    """An object, and the first fields that differ."""
    fields = shown_fields(step)
    said = [f"{printable(field.path)}: {value_text(field.before)} -> {value_text(field.after)}" for field in fields[:3]]
    if len(fields) > len(said):
        said.append(f"and {len(fields) - len(said)} more")
    yield f"  {_title(step)}  " + "; ".join(said or [printable(step.problem or step.why)])


def _volumes(plan: Plan) -> Iterator[str]:
    for fate in Fate:
        if claims := [name for name, volume in plan.volumes.items() if volume is fate]:
            yield f"  {_named(claims)}: {fate}"


def _title(step: Step) -> str:
    """The name of an object, with its namespace if it has one: `configmaps/app -n shop`, `namespaces/shop`."""
    namespace_flag = f" -n {step.identity.namespace}" if step.identity.namespace else ""
    return printable(f"{step.identity.group_resource}/{step.identity.name}{namespace_flag}")


def _named(names: Iterable[str]) -> str:
    all_names = list(names)
    return ", ".join(map(printable, all_names[:_MOST_NAMED])) + "".join(f" {line.strip()}" for line in _more(all_names))


def _more(items: Sequence[object]) -> Iterator[str]:
    if len(items) > _MOST_NAMED:
        yield f"  and {len(items) - _MOST_NAMED} more"
