"""The output of `backstay restore --plan`. It shows how much data would be read and written, the estimated duration,
the Kubernetes objects in the backup, and what an etcd backup does not include.
"""

import os
import tempfile
from datetime import timedelta
from pathlib import Path

from backstay.backups.restore.forecast import NOT_IN_ETCD, Duration, RestoredContent, duration, forecast_content
from backstay.cli.output.backups import state_plain, state_rows, state_summary, time_plain
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.tables import Align, bullets, columns, pairs
from backstay.cli.output.times import day
from backstay.kube.encryption import Decryption
from backstay.kube.objects import Settings, open_objects
from backstay.repository.archive.timeline import State
from backstay.repository.lineage.manifest import Manifest, PointFacts
from backstay.repository.notes.verification_results import read_facts
from backstay.repository.points.key_reader import PointView
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import Repository
from backstay.sources.repository import RepositorySource
from backstay.sources.repository.saved_state import SavedState
from backstay.text.plural import counted
from backstay.text.values import size_text, span_text


class RestorePreview:
    """A preview of what a restore would produce and how long it would take."""

    def __init__(
        self, repository: Repository, point: PointReader, state: State, decryption: Decryption | None = None
    ) -> None:
        self.manifest: Manifest = point.manifest
        self.facts: PointFacts = point.facts
        self.state = state
        self.duration: Duration = duration(point.manifest, point.facts, read_facts(repository))
        source = RepositorySource(
            PointView(point),
            SavedState.of(state, point.facts.revision),
            location=repository.store.location,
            spill=Path(tempfile.gettempdir()),
            entropy=os.urandom,
        )
        with open_objects(source, Settings(decryption=decryption)) as objects:
            self.seen: RestoredContent = forecast_content(objects)
        self._keys = sum(self.seen.resources.values()) + self.seen.other_keys

    def as_data(self, target: str) -> dict[str, Plain]:
        """Return the restore preview as plain data for JSON and YAML output. The field names are stable."""
        seen = self.seen
        return {
            **state_plain(self.state, self.facts, self._keys),
            "target": target or None,
            "read_objects": len(self.manifest.runs),
            "read_bytes": self.manifest.stored_bytes,
            "written_bytes": self.facts.file.size,
            "seconds": round(self.duration.seconds, 1),
            "seconds_measured": None if self.duration.measured is None else time_plain(self.duration.measured),
            "kubernetes": {
                "release": seen.release,
                "resources": dict(seen.resources),
                "namespaces": dict(seen.namespaces),
                "other_keys": seen.other_keys,
            },
            "volumes": [
                {
                    "name": volume.name,
                    "capacity": volume.capacity,
                    "claim": volume.claim or None,
                    "storage_class": volume.storage_class or None,
                    "reclaim_policy": volume.reclaim_policy,
                    "driver": volume.driver or None,
                    "handle": volume.handle or None,
                    "problem": volume.problem or None,
                }
                for volume in seen.volumes
            ],
            "not_in_etcd": list(NOT_IN_ETCD),
        }

    def as_text(self, target: str, *, in_full: bool) -> str:
        """Format the restore preview as text. `in_full` adds the backup's hashes."""
        seen, took = self.seen, self.duration
        how = f"based on its verification on {day(took.measured)}" if took.measured else "estimated from its size"
        rows: list[tuple[str, object]] = [
            *(state_rows if in_full else state_summary)(self.state, self.facts, self._keys),
            ("Would read", f"{len(self.manifest.runs)} objects, {size_text(self.manifest.stored_bytes)}"),
            ("Would write", f"{size_text(self.facts.file.size)}{f' to {target}' if target else ''}"),
            ("Would take", f"{span_text(timedelta(seconds=max(took.seconds, 1)))}, {how}"),
        ]
        parts = [pairs(rows)]
        if seen.resources:
            total = sum(seen.resources.values())
            parts.append(
                f"Kubernetes {seen.release} will contain {total} objects in {_namespaces(seen)}:\n"
                + columns(("RESOURCE", "OBJECTS"), list(seen.resources.items()), aligns=(Align.LEFT, Align.RIGHT))
            )
            parts.append(
                columns(("NAMESPACE", "OBJECTS"), list(seen.namespaces.items()), aligns=(Align.LEFT, Align.RIGHT))
            )
        if seen.other_keys:
            parts.append(f"Non-Kubernetes keys: {seen.other_keys}.")
        if seen.volumes:
            parts.append(
                "Volumes (their contents are not stored in etcd):\n"
                + columns(
                    ("VOLUME", "SIZE", "CLAIM", "RECLAIM", "DRIVER", "HANDLE"),
                    [
                        (
                            volume.name,
                            volume.capacity,
                            volume.claim,
                            volume.reclaim_policy,
                            volume.driver,
                            volume.handle or volume.problem,
                        )
                        for volume in seen.volumes
                    ],
                    optional=("DRIVER", "SIZE", "VOLUME"),
                )
            )
        parts.append("An etcd backup does not include:\n" + bullets(NOT_IN_ETCD))
        return "\n\n".join([*parts, "Nothing was changed."])


def _namespaces(seen: RestoredContent) -> str:
    return counted(len(seen.namespaces), "namespace")
