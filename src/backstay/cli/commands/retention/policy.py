"""Builds the retention policy from command-line options or backstay.toml, and computes the resulting plan.

The `@policy_options` decorator adds --keep, --all-within, --minimum-points, --zone, --allow, --requires-copy and
--cluster. The command receives them as a `RetentionOptions`, whose `plan` method returns the plan and the source of the
policy.

If backstay.toml lists REPO by name or location, the cluster's configured policy (its tier) is used unless --keep is
given.
"""

import re
from collections.abc import Collection
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

import click

from backstay import errors
from backstay.backups.retention.other_copies import held_by
from backstay.backups.retention.plan import Plan, make_plan
from backstay.cli.grammar import Option
from backstay.cli.options.option_groups import CommandBody, Family, attach
from backstay.cli.output.backups import report_other_clusters
from backstay.cli.output.reporter import Reporting
from backstay.policy.retention.guards import Guard
from backstay.policy.retention.periods import Period
from backstay.policy.retention.policy import DEFAULT, Policy, read_rules
from backstay.repository.lineage.catalogue import Catalogue, read_catalogue, readable_facts
from backstay.repository.notes.verification_results import read_facts
from backstay.repository.repository import Repository
from backstay.repository.retention.holds import read_holds
from backstay.repository.retention.pins import pinned_points
from backstay.resolve.repositories import Access, opened_repository
from backstay.resolve.retention_policy import ConfiguredPolicy, configured_policy, copied_points
from backstay.text.time_zones import read_zone

POLICY = "Policy"
_LENGTH = re.compile(r"\d+ ?[a-z]+")


@dataclass(frozen=True, slots=True)
class RetentionOptions:
    """The retention policy options from the command line. Omitted options are None or empty.

    An empty `cluster` selects no particular cluster. If `requires_copy` specifies a repository, a backup is deleted
    only if it also exists there.
    """

    keep: tuple[str, ...]
    all_within: str | None
    minimum_points: int | None
    zone: str | None
    cluster: str
    allowed: tuple[Guard, ...]
    requires_copy: str

    def plan(self, repository: Repository, access: Access, reporting: Reporting, now: datetime) -> tuple[Plan, str]:
        """Return the retention plan as of `now` and the source of its policy. Errors from reading `repository`, or the
        repository specified with `--requires-copy`, are propagated.
        """
        configured = None if self.keep else configured_policy(access, self.cluster)
        policy = self._policy(DEFAULT if configured is None else configured.policy)
        cluster = self.cluster if configured is None else configured.cluster.name
        catalogue = read_catalogue(repository)
        report_other_clusters(catalogue, cluster, reporting)
        plan = make_plan(
            repository,
            catalogue,
            read_facts(repository),
            read_holds(repository),
            policy,
            now=now,
            readable=lambda manifest: readable_facts(repository, manifest),
            cluster=cluster,
            allowed=self.allowed,
            pinned=pinned_points(repository.store, now),
            copied=self._copied(repository, catalogue, configured, access, reporting),
        )
        policy_source = "--keep" if self.keep else "the default" if configured is None else configured.policy_source
        return plan, policy_source

    def check(self) -> None:
        """Validate the policy options without opening a repository. Raise `Usage` if they are invalid."""
        self._policy(DEFAULT)

    def _policy(self, base: Policy) -> Policy:
        """Return the `base` policy with the command-line overrides applied. Raise `Usage` if an option is invalid."""
        lengths = [spec for spec in self.keep if _LENGTH.fullmatch(spec)]
        whole = [parse_period(length, "--keep") for length in lengths]
        whole += [] if self.all_within is None else [parse_period(self.all_within, "--all-within")]
        try:
            rules = tuple(rule for spec in self.keep if spec not in lengths for rule in read_rules(spec))
            return replace(
                base,
                rules=rules if self.keep else base.rules,
                all_within=max(whole, default=base.all_within),
                minimum_points=base.minimum_points if self.minimum_points is None else self.minimum_points,
                zone=base.zone if self.zone is None else read_zone(self.zone),
            )
        except ValueError as problem:
            raise errors.Usage("the retention rules are not valid", why=str(problem)) from problem

    def _copied(
        self,
        repository: Repository,
        catalogue: Catalogue,
        configured: ConfiguredPolicy | None,
        access: Access,
        reporting: Reporting,
    ) -> Collection[str] | None:
        """Return the IDs of the backups that may be deleted when a copy in a second repository is required. Return None
        if no second repository is required.
        """
        if self.requires_copy:
            with opened_repository(self.requires_copy, access, reporting) as other:
                return held_by(catalogue.points, other)
        return None if configured is None else copied_points(repository, configured, access, reporting)


def policy_options(function: CommandBody) -> CommandBody:
    """Add the retention policy options to a command, which receives them as its `retention` argument."""

    parameters = [
        Option(["--keep"], multiple=True, metavar="EVERY:FOR", section=POLICY,
               help="A retention rule, such as 1d:30d (one backup per day for 30 days) or 30d (all backups for 30 "
               "days); may be repeated. If given, backstay.toml is ignored. Default: the rules in backstay.toml, "
               "otherwise 15m:7d 1h:30d 1d:90d 1mo:1y."),
        Option(["--all-within"], metavar="PERIOD", section=POLICY,
               help="Keep all backups newer than PERIOD. Default: derived from `keep` and `archive` in "
               "backstay.toml, otherwise 7d."),
        Option(["--minimum-points"], type=click.IntRange(1), section=POLICY,
               help="Keep at least this many backups. Default: `keep_last` in backstay.toml, otherwise "
               f"{DEFAULT.minimum_points}."),
        Option(["--zone"], metavar="NAME", section=POLICY,
               help="The time zone for day, week and month boundaries. Default: the tier's time zone in "
               "backstay.toml, otherwise UTC."),
        Option(["--allow"], multiple=True, type=click.Choice([guard.value for guard in Guard]), section=POLICY,
               help="Override the specified safety check. If a plan is rejected, the output lists the checks that "
               "failed. May be repeated."),
        Option(["--requires-copy"], default="", metavar="REPO", section=POLICY,
               help="Delete a backup only if this other repository has a copy of it that has been verified at the "
               "`intact` level or higher."),
        Option(["--cluster"], default="", metavar="NAME", section=POLICY, help="Use only backups of this cluster."),
    ]  # fmt: skip
    return attach(function, parameters, Family("retention", _policy_options))


def _policy_options(
    *,
    keep: tuple[str, ...],
    all_within: str | None,
    minimum_points: int | None,
    zone: str | None,
    cluster: str,
    allow: tuple[str, ...],
    requires_copy: str,
) -> RetentionOptions:
    guards = tuple(Guard(guard_name) for guard_name in allow)
    options = RetentionOptions(keep, all_within, minimum_points, zone, cluster, guards, requires_copy)
    options.check()
    return options


def parse_period(text: str, where: str) -> timedelta:
    """Parse a duration such as `24h`, `7d` or `0`. Raise `Usage` if it is invalid."""
    try:
        return timedelta(0) if text == "0" else Period.parse(text).length
    except ValueError as problem:
        raise errors.Usage(
            f"`{text}` is not a valid duration, such as 24h or 7d", where=where, why=str(problem)
        ) from problem
