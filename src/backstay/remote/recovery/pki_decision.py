"""Decides which CAs the hosts will use after a multi-host recovery. The hosts are not modified."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from backstay import errors
from backstay.recover.host.lockout import AskPki, HostEvidence, PkiWish
from backstay.recover.host.plan import PkiAction
from backstay.recover.host.saved_pki import SavedControlPlane
from backstay.remote.hosts import Hosts
from backstay.remote.recovery.pki import HostPki, examine_hosts, omissions_of, read_control_plane
from backstay.remote.recovery.preview import Preview
from backstay.remote.recovery.request import Request
from backstay.verdict.state import ClusterState


@dataclass(frozen=True, slots=True, kw_only=True)
class PkiDecision:
    """A recovery plan's decision about whether to restore the backed-up CAs."""

    action: PkiAction = PkiAction.NONE
    doubt: str = ""
    saved: SavedControlPlane | None = None
    """The control-plane files that each host stores next to its journal."""
    restored: Mapping[str, HostPki] = field(default_factory=dict)
    """The hosts whose files will change."""
    omissions: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class PkiDecider:
    """Decides which CAs to use on the hosts that already have a control plane installed. New machines receive their
    files from the host that bootstraps the recovered cluster.
    """

    hosts: Hosts
    request: Request
    state: ClusterState
    installed: Sequence[str]
    founder: str
    preview: Preview

    def decide(self, ask: AskPki) -> PkiDecision:
        """Decide whether to restore the backed-up CAs. May raise `StartPrevented` if the hosts' CAs would end up different."""
        lockout = self.preview.lockout
        if self.hosts.statefulset or self.founder not in self.installed:
            return PkiDecision(omissions=lockout.notices)
        # The host that creates the recovered cluster may already have the CAs that match the recovered data. In that
        # case, copy the CAs from that host to any reinstalled hosts.
        saved = lockout.saved or self._files_of_founder()
        examined = examine_hosts(self.hosts, self.request, self.installed, saved) if saved.files else {}
        differing = {name: host for name, host in examined.items() if host.differs}
        if not differing:
            return PkiDecision(omissions=lockout.notices)
        action, doubt = self._action(differing, ask)
        if action is PkiAction.ASK:
            return PkiDecision(action=action, doubt=doubt, restored=differing, omissions=lockout.notices)
        stuck = ", ".join(name for name, host in examined.items() if host.left)
        if action is PkiAction.RESTORE and not stuck:
            omissions = (*lockout.notices, *omissions_of(differing))
            return PkiDecision(action=action, saved=saved, restored=differing, omissions=omissions)
        self._require_equal_authorities()
        if stuck:
            notice = (
                "nodes and users will remain locked out because the backup does not contain a CA private key that is "
                f"needed on {stuck}"
            )
            return PkiDecision(omissions=(notice,))
        return PkiDecision(action=action, saved=saved if action.stores_keys else None, omissions=lockout.notices)

    def _action(self, differing: Mapping[str, HostPki], ask: AskPki) -> tuple[PkiAction, str]:
        lockout = self.preview.lockout
        wish = self.request.pki
        if wish is not PkiWish.RESTORE and lockout.default in (PkiAction.KEEP, PkiAction.KEEP_ROTATED):
            return lockout.default, ""
        doubts = (self._why_not_reinstalled(name, host) for name, host in differing.items() if name != self.founder)
        doubt = lockout.doubt or next(filter(None, doubts), "")
        if wish is PkiWish.NONE:
            wish = ask(doubt) if doubt else PkiWish.RESTORE
        return {PkiWish.RESTORE: PkiAction.RESTORE, PkiWish.KEEP: PkiAction.KEEP}.get(wish, PkiAction.ASK), doubt

    def _why_not_reinstalled(self, name: str, host: HostPki) -> str:
        member = next((member for member in self.state.members if member.host == name), None)
        if member is None:
            return f"{name} does not run an etcd member, so backstay cannot detect whether that host was reinstalled"
        evidence = HostEvidence(
            name=member.name,
            saved_names=self.preview.saved_names,
            is_unused=self.state.is_unused(member),
            kept_keys=host.kept_keys,
        )
        return evidence.why_not_reinstalled()

    def _files_of_founder(self) -> SavedControlPlane:
        if len(self.installed) == 1:
            return SavedControlPlane({})
        return self.hosts[self.founder].call(read_control_plane, self.request.public)

    def _require_equal_authorities(self) -> None:
        own = self._files_of_founder()
        examined = examine_hosts(self.hosts, self.request, self.installed, own) if own.files else {}
        names = ", ".join(name for name, host in examined.items() if host.differs)
        if names and not self.request.skip_preflight:
            raise errors.StartPrevented(
                f"nothing was stopped because the CAs on {names} would differ from those on {self.founder}",
                why="a client that one API server accepts could be rejected by another",
                next_step=f"copy the CAs from {self.founder} to {names} and renew the certificates there, or rerun "
                "the command with `--pki restore` to install the saved CAs on all hosts",
            )
