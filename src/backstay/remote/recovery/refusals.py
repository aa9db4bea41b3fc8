"""Builds the errors that `recover --hosts` reports when the cluster's state does not lead to a recovery plan or the
host list is wrong.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import assert_never

from backstay import errors
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, Command, advice, fragment, on_host, options, suggest
from backstay.recover.host.reachability import network_refusal
from backstay.recover.sources.choice import IF_NEVER_USED, source_unclear
from backstay.recover.sources.inventory import name_with_host
from backstay.recover.sources.unread_storage import ETCD_SERVES, NO_OTHER_SOURCE
from backstay.remote.hosts import Hosts
from backstay.remote.recovery.inspection import Role
from backstay.remote.recovery.observer import Observation
from backstay.verdict import verdicts
from backstay.verdict.description import describe, names_of
from backstay.verdict.membership import name_of, serving_clusters
from backstay.verdict.state import MemberState, Source, Status


@dataclass(frozen=True, slots=True)
class Refusals:
    """Builds the errors, with suggested commands, that `recover` reports when it refuses to act on a set of hosts.
    `gone` contains the --gone values as the user typed them.
    """

    hosts: Hosts
    gone: tuple[str, ...]

    def of_verdict(
        self, verdict: verdicts.Verdict, seen: Observation, *, has_tried_key: bool = False, is_named: bool = False
    ) -> BackstayError:
        """Return the error that explains why `recover` takes no action. `verdict` is its assessment of the cluster.

        If the user specified the source, unreadable backup storage cannot affect the result and is therefore not
        reported.
        """
        depends_on_storages = isinstance(verdict, verdicts.Healthy | verdicts.NoSource) and not is_named
        for host, found in seen.inventories.items():
            if (storage := found.unread_storage) and depends_on_storages:
                consequence = ETCD_SERVES if isinstance(verdict, verdicts.Healthy) else NO_OTHER_SOURCE
                return storage._replace(name=f"{storage.name} on {host}").error(consequence)
        match verdict:
            case verdicts.Finish(members):
                resume = on_host(members[0].host, suggest(OWN, "sudo backstay recover --resume"))
                return errors.RecoveryUnfinished(
                    f"{members[0].host} has not finished joining the cluster",
                    next_step=f"run `{self.command(Command('--resume'))}`"
                    + ("" if self.hosts.statefulset else f", or `{resume}` if the join was started without --hosts"),
                )
            case verdicts.Start(missing):
                return self._unaccounted(missing, serves=bool(serving_clusters(seen.state.members)))
            case verdicts.Stranger(member):
                why = f"its members are {', '.join(map(name_of, member.lists))}"
                return errors.HostsDiffer(describe(verdict), why=why, next_step="correct --hosts")
            case verdicts.NeedsKey(locked, others):
                instead = " or ".join(f"`{self.command_for(source)}`" for source in others)
                return errors.KeyUnavailable(
                    f"{name_with_host(locked)} may be the best recovery source, but a private key is required to decrypt it",
                    why="the specified key does not decrypt it" if has_tried_key else "",
                    next_step="add --identity with the path to the private key or recovery kit on this machine"
                    + (f"; or, to recover without its data, run {instead}" if instead else ""),
                )
            case verdicts.Healthy(unread):
                return errors.ClusterHealthy(
                    "nothing to recover: all members are serving the same data",
                    why=f"{name_with_host(unread[0])} was not compared because it requires --identity"
                    if unread
                    else "",
                    next_step=advice(
                        "to restore different data, specify the source with --from or --at. If data was lost and you "
                        "want to accept the loss and keep the current data, first take a new backup. Then run "
                        "`backstay status` to find the older backup that a hold protects from deletion, and release "
                        "that hold"
                    ),
                )
            case verdicts.Reconnect():
                return network_refusal(verdict, seen.state.members, self._doctor)
            case verdicts.Refusing() | verdicts.Repair():
                return errors.ClusterHealthy(
                    f"nothing to recover: all members are serving the same data, but {describe(verdict)}",
                    next_step=f"run `{self._doctor}`",
                )
            case verdicts.Choose():
                return self.of_choice(verdict, [name_with_host(source) for source in verdict.sources])
            case verdicts.Join():
                return errors.ClusterHealthy(
                    f"{describe(verdict)}, and it already has this data", next_step=f"run `{self.command(Command(''))}`"
                )
            # A bootstrap reaches this point only if there is no source to recover from.
            case verdicts.NoSource() | verdicts.Bootstrap():
                problems = (f"{host}: {why}" for host, found in seen.inventories.items() for why in found.problems[:3])
                from_backups = self.command(Command("--from REPO --identity KEYFILE"))
                return errors.SourceNotFound(
                    "no usable recovery source was found on any host",
                    why="\n".join(problems),
                    next_step=f"specify where the backups are: `{from_backups}`. {IF_NEVER_USED}",
                )
            case _:
                assert_never(verdict)

    def of_choice(self, verdict: verdicts.Choose, lines: Sequence[str]) -> BackstayError:
        """Return the error raised when the operator does not select a source."""
        commands = [self.command_for(source) for source in verdict.sources]
        return source_unclear(lines, commands, describe(verdict))

    def refuse_wrong_hosts(self, seen: Observation, gone: Sequence[str]) -> None:
        """Raise `NoEtcdFound`, `HostsDiffer` or `Usage` if --hosts or --gone is inconsistent with what was found on the hosts."""
        names = [member.name for member in seen.having(Role.MEMBER, Role.NEW)]
        if not names:
            raise errors.NoEtcdFound(
                "etcd does not run on any of these hosts", next_step="add the etcd hosts to --hosts"
            )
        if twice := [name for name in names if names.count(name) > 1]:
            raise errors.HostsDiffer(f"two of the hosts are named {twice[0]}")
        if running := [one.name for one in seen.elsewhere if one.name in names and one.status is not Status.SILENT]:
            raise errors.HostsDiffer(
                f"a host that has no etcd data is configured with the member name {running[0]}, but a member with "
                "that name is still running on another host"
            )
        for member in seen.having(Role.MEMBER):
            if member.host in gone or member.name in gone:
                raise errors.Usage(
                    f"{member.host} is responding, so it cannot be declared lost",
                    next_step="remove the --gone option for this host",
                )

    def command_for(self, source: Source) -> Command:
        """Return the command that selects `source`."""
        return self.command(source.options.on(source.host))

    def command(self, more: Command) -> Command:
        """Return the current command with the options in `more` appended."""
        return suggest(OWN, "backstay recover {} {}", self.selection, more)

    @property
    def selection(self) -> Command:
        """The command-line options that identify the cluster."""
        return fragment("{}{}", self.hosts.option, options("--gone", self.gone))

    @property
    def _doctor(self) -> Command:
        return suggest(OWN, "backstay doctor {}", self.hosts.option)

    def _unaccounted(self, missing: tuple[MemberState, ...], *, serves: bool) -> BackstayError:
        include = "scale the StatefulSet up" if self.hosts.statefulset else "add its host to --hosts"
        if running := tuple(member for member in missing if member.status is not Status.SILENT):
            return errors.MembersRunning(
                f"member {names_of(running)} is running on a host that this command does not include", next_step=include
            )
        situation = "the cluster is available, but" if serves else "the member"
        return errors.MembersUnaccounted(
            f"{situation} {names_of(missing)} is not responding",
            next_step=f"{include}, or, if it is permanently lost, add{options('--gone', [one.name for one in missing])}",
        )
