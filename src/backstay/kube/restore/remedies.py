"""Suggest commands for restoring the objects that a plan skips, using the same source and restore point."""

from collections.abc import Iterator, Sequence, Set

from backstay.errors.suggest import Command, advice, arguments, fragment, options
from backstay.kube.export import Left
from backstay.kube.export.creators import Creator
from backstay.kube.export.references import Reference
from backstay.kube.restore.selection import Wanted
from backstay.kube.restore.steps import Action, Plan, Step
from backstay.kube.values import Identity


class Remedies:
    """A builder for the follow-up commands that a restore suggests.

    The suggestions are based on the user's original command, which is passed in two parts. `restore` contains the
    source, restore point and cluster options, and `selection` contains the arguments that select the objects.
    """

    def __init__(self, restore: Command, selection: Command, wanted: Wanted) -> None:
        self.same_command = fragment("{}{}", restore, selection)
        self._restore, self._wanted = restore, wanted

    def of_namespace(self, namespace: str) -> Command:
        """Return the command that restores an entire namespace."""
        return fragment("{}{}", self._restore, self._place(namespace))

    def by_naming(self, *identities: Identity) -> str:
        """Return advice to restore missing objects by specifying them explicitly."""
        return advice("restore it with `{}`", self._naming(*identities))

    def by_overwriting(self, identity: Identity) -> str:
        """Return advice to overwrite a live object with its backed-up version."""
        command = fragment("{} --overwrite {}", self._naming(identity), name_of(identity))
        return advice("restore the backed-up version with `{}`", command)

    def replacing(self, plan: Plan, overwrites: Sequence[Step]) -> str:
        """Return the user's command, extended with the `--replace` and `--overwrite` options for the existing objects
        that block the restore. Return an empty string if there are no options to suggest.
        """
        offered = [obstacle for obstacle in plan.obstacles if obstacle.is_offered]
        replaced = dict.fromkeys(self.argument(obstacle.container or obstacle.identity) for obstacle in offered)
        overwritten = [self.argument(step.identity) for step in overwrites]
        if not replaced and not overwritten:
            return ""
        return fragment(
            "{}{}{}", self.same_command, options("--replace", replaced), options("--overwrite", overwritten)
        )

    def for_called_services(self, plan: Plan, called: Set[Reference]) -> Iterator[str]:
        """Yield a warning for each Service that is restored only because the API server calls it."""
        for step in plan.of(Action.CREATE):
            if step.reference in called and step.is_dependency:
                yield advice(
                    "{} is also restored because a webhook or an aggregated API requires it. If its backend has also "
                    "been deleted, restore the backend with `{}`",
                    str(step.reference),
                    self.of_namespace(step.identity.namespace),
                )

    def argument(self, identity: Identity) -> str:
        """Format an object's name as a command-line argument. The object's namespace is included only if it differs
        from the namespace that the user selected.
        """
        return name_of(identity) if identity.namespace == self._wanted.namespace else full_name_of(identity)

    def account_for(self, plan: Plan) -> None:
        """Suggest fixes for objects that the restore skips or deliberately changes. A skipped object that the user
        explicitly requested is normally marked as failed.
        """
        for step in plan.steps:
            if step.is_confined:
                step.remedy = self.by_overwriting(step.identity)
            elif step.is_left_out or (step.problem and step.left in (Left.DATA, Left.MADE) and step.cause is None):
                step.remedy = step.remedy or self._of_left_out(step)
            if step.is_left_out and not step.is_withheld and self._is_asked_for(step):
                step.problem = step.why

    def _of_left_out(self, step: Step) -> str:
        is_pod_of_job = step.left is Left.OWNED and step.identity.group_resource == "pods"
        if is_pod_of_job or step.creator in (Creator.HISTORY, Creator.ONLY_CONTROLLER):
            return "this object will be recreated when its owner is restored from the backup"
        if step.left is Left.DATA:
            return advice("if its disk still exists, {}", self.by_naming(step.identity))
        return self.by_naming(step.identity)

    def _is_asked_for(self, step: Step) -> bool:
        """Check whether the user explicitly requested the object, by name or by type.

        A request by type does not cover objects that a controller or the API server would recreate.
        """
        is_replaced = step.creator not in (Creator.NOBODY, Creator.NOT_NEEDED)
        return step.is_named or (step.identity.group_resource in self._wanted.named_types and not is_replaced)

    def _naming(self, *identities: Identity) -> Command:
        namespace = max(identity.namespace for identity in identities)
        return fragment("{} {}{}", self._restore, arguments(map(name_of, identities)), self._place(namespace))

    def _place(self, namespace: str) -> Command:
        if self._wanted.copied_from:
            return fragment(" -n {} --to-namespace {}", self._wanted.copied_from, self._wanted.namespace or "")
        return options("-n", [namespace] if namespace else [])


def name_of(identity: Identity) -> str:
    """Format an object as a command-line argument, such as `deployments.apps/web`."""
    return f"{identity.group_resource}/{identity.name}"


def full_name_of(identity: Identity) -> str:
    """Format an object as a command-line argument that includes its namespace, such as `deployments.apps/shop/web`."""
    return "/".join(filter(None, (identity.group_resource, identity.namespace, identity.name)))


def by_replacing(plan: Plan) -> str:
    """Return advice to run `plan.next_command`, or an empty string if there is no such command."""
    return advice("save and replace the blocking objects with `{}`", plan.next_command) if plan.next_command else ""
