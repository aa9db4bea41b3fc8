"""Loads the version history for an object's page. For a repository, the history covers the readable backups and, if
possible, the running etcd.
"""

import functools
from collections.abc import Callable, Sequence
from typing import NamedTuple

from backstay.console.request_context import Moment, Visit
from backstay.console.site import FRESH_SECONDS
from backstay.jobs.undelete.object_history import KeptVersion
from backstay.kube.objects import Objects
from backstay.kube.objects.revision_times import Moments, moments_around


class ObjectPast(NamedTuple):
    """The version history of an object, oldest first. `holding` is a function that maps a version's revision to a point
    in time at which that version can be read.
    """

    versions: Sequence[KeptVersion]
    holding: Callable[[int], Moment]
    period: str = ""


def read_past(visit: Visit, newest: Objects, keys: Sequence[bytes]) -> ObjectPast:
    """Return the version history of the object stored under one of `keys`. Read errors are propagated."""
    if visit.dataset.is_repository:
        return _in_repository(visit, keys)
    past = next(filter(None, (list(newest.versions(key)) for key in keys)), [])
    deleted = moments_around(newest, (one.revision for one in past if one.object is None))
    versions = [KeptVersion(one.revision, one.object, deleted.get(one.revision, Moments("", ""))) for one in past]
    revisions = [one.revision for one in past]
    return ObjectPast(versions, functools.partial(visit.moment_holding, revisions, newest.source.compact_revision))


def _in_repository(visit: Visit, keys: Sequence[bytes]) -> ObjectPast:
    site = visit.site
    name = (visit.dataset.name, keys[0].hex(), len(visit.dataset.backups), int(site.clock.monotonic() / FRESH_SECONDS))
    versions, period = visit.cache.remembered(name, lambda: site.object_history(visit.dataset, lambda _: keys))
    after_backups = {int(one.revision): one.after_backup for one in versions}

    elsewhere = {int(one.revision): one.state for one in versions if one.copy}

    def holding(revision: int) -> Moment:
        point, _, within = elsewhere.get(revision, "").partition("@")
        if point:
            return Moment(point, int(within or 0), visit.dataset.backup(point))
        if (place := after_backups.get(revision)) and (backup := visit.dataset.backup(place[0])):
            return Moment(backup.at, place[1], backup)
        return visit.moment_holding(list(after_backups), 0, revision)

    return ObjectPast(versions, holding, period.describe(site.clock.now()))
