"""Parses the options of `backstay recover` into a request with exactly one mode."""

from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.jobs.recovery.choice import SourceRequest
from backstay.recover import JoinOptions, RecoverOptions, parse_survivor
from backstay.recover.distributions import Distribution
from backstay.recover.host.lockout import PkiWish
from backstay.recover.votes import Answers
from backstay.resolve.sources import Sources


class NewData(NamedTuple):
    """The default recovery mode, which replaces this host's etcd data by joining the cluster or creating a new one. The
    user can choose with --join, --from or --at. Otherwise, the choice depends on the cluster's health.
    """

    join: JoinOptions | None
    bootstrap: RecoverOptions
    etcd: Path | None
    distribution: Distribution | None
    applies: bool


class StandBy(NamedTuple):
    """The recovery mode for --stand-by and --leave."""

    leaving: str
    founder: str


class Rollback(NamedTuple):
    """The recovery mode for --rollback."""

    before: str


class Resume:
    """The recovery mode for --resume."""


class Inspection:
    """The recovery mode that prints a summary of this host's etcd data (`--look`)."""


Mode = NewData | StandBy | Rollback | Resume | Inspection


class RecoverRequest(NamedTuple):
    """A parsed `recover` invocation: the recovery mode and the options shared by several modes."""

    mode: Mode
    source: SourceRequest
    answers: Answers
    cluster_name: str
    data_dir: Path | None
    skip_preflight: bool

    @property
    def may_want_only_pki(self) -> bool:
        """Whether `--pki restore` was given without a source, --at, --seen or --gone."""
        if not isinstance(self.mode, NewData) or self.mode.bootstrap.pki is not PkiWish.RESTORE:
            return False
        return not (self.source.text or self.source.sources.at or self.answers.seen or self.answers.gone)


def parse_request(
    *,
    source: str | None,
    argument: str | None,
    roll_forward: bool,
    join: str | None,
    stand_by: bool,
    inspects: bool,
    leave_name: str | None,
    resume: bool,
    rollback: bool,
    before: str,
    founder: str,
    replaces: str,
    gone: tuple[str, ...],
    seen: tuple[str, ...],
    whom: str | None,
    applies: bool,
    etcd: Path | None,
    data_dir: Path | None,
    cluster_name: str,
    lease: str | None,
    skip_hash_check: bool,
    skip_preflight: bool,
    sources: Sources,
    pki: str | None,
) -> RecoverRequest:
    """Build a `RecoverRequest` from the command-line options. Raise `Usage` if the options conflict."""
    _refuse_empty({"--from": source, "SOURCE": argument, "--join": join, "--leave": leave_name})
    _refuse_contradictions({"--from": source, "SOURCE": argument})
    source = source or argument
    others = {
        "--join": join,
        "--leave": leave_name,
        "--stand-by": stand_by,
        "--look": inspects,
        "--resume": resume,
        "--rollback": rollback,
    }
    _refuse_contradictions({"--from": source and not join, **others})
    founds = not any(others.values())
    _refuse_strays("--from", source, {"--roll-forward": roll_forward})
    of_new_cluster: dict[str, object] = {
        "--at": sources.at,
        "--cluster": sources.cluster,
        "--lease": lease,
        "--pki": pki,
    }
    _refuse_strays("--from, or with no mode option", founds, of_new_cluster)
    _refuse_strays("--join", join, {"--founder": founder, "--replaces": replaces})
    has_others = founds or stand_by or rollback or resume
    _refuse_strays("--from, --stand-by, --resume or --rollback, or with no mode option", has_others, {"--seen": seen})
    _refuse_strays(
        "--from, --join, --stand-by, --resume or --rollback, or with no mode option",
        has_others or join,
        {"--gone": gone},
    )
    _refuse_strays("--stand-by or --from, or with no mode option", stand_by or founds or source, {"--for": whom})
    _refuse_contradictions({"--for": whom, "--apply": applies})
    _refuse_strays("--rollback", rollback, {"--before": before})

    survivors = tuple(map(parse_survivor, seen))
    if inspects:
        mode: Mode = Inspection()
    elif resume:
        mode = Resume()
    elif rollback:
        mode = Rollback(before)
    elif stand_by or leave_name:
        mode = StandBy(leaving=leave_name or "", founder=whom or "")
    else:
        bootstrap = RecoverOptions(
            Path(source or ""),
            skip_hash_check=skip_hash_check,
            gone=gone,
            seen=survivors,
            keeps_leases=lease == "keep",
            pki=_pki_wish(pki),
        )
        joining = JoinOptions(url=join, founder=founder, replaces=replaces, gone=gone) if join else None
        distribution = _distribution(whom) if whom else None
        mode = NewData(join=joining, bootstrap=bootstrap, etcd=etcd, distribution=distribution, applies=applies)
    return RecoverRequest(
        mode=mode,
        source=SourceRequest(source or "", sources, roll_forward),
        answers=Answers(survivors, gone),
        cluster_name=cluster_name,
        data_dir=data_dir,
        skip_preflight=skip_preflight,
    )


def _pki_wish(option: str | None) -> PkiWish:
    return PkiWish.NONE if option is None else PkiWish(option)


def _distribution(name: str) -> Distribution:
    try:
        return Distribution(name)
    except ValueError as problem:
        known = ", ".join(distribution.value for distribution in Distribution)
        raise errors.Usage(
            f"`{name}` is not a supported Kubernetes distribution",
            where="--for",
            why=f"without --stand-by, the value of --for must be one of {known}",
        ) from problem


def _refuse_empty(given: dict[str, str | None]) -> None:
    """Raise `Usage` if an option has an empty value. Such an option must not be treated as omitted, because `recover`
    without options replaces the data.
    """
    if empty := next((name for name, value in given.items() if value == ""), ""):
        raise errors.Usage(
            f"{empty} is empty", next_step="if the value comes from a shell variable, check that the variable is set"
        )


def _refuse_contradictions(ways: dict[str, object]) -> None:
    wanted = [name for name, given in ways.items() if given]
    if len(wanted) > 1:
        raise errors.Usage(f"{' and '.join(wanted)} cannot be combined")


def _refuse_strays(way: str, is_given: object, options: dict[str, object]) -> None:
    stray = next((name for name, given in options.items() if given), None)
    if stray is not None and not is_given:
        raise errors.Usage(f"{stray} can only be used with {way}")
