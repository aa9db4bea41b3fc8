"""Trace an object and its dependents, either from the stored revision history of a source or live from a running etcd.

Stored history is read once, starting at the oldest revision. A running etcd is read at its current revision and then
watched from the next one, so that no revision is missed.
"""

from collections.abc import Generator

from backstay.kube.history.trace import Step, Story
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.values import Identity
from backstay.sources.live import LiveSource
from backstay.sources.selection import Selection
from backstay.text.values import Revision


def stored_steps(objects: Objects, story: Story, wanted: Identity) -> Generator[Step]:
    """Yield the trace steps from the stored history, in revision order."""
    choice = Choice(namespace=wanted.namespace) if wanted.namespace else Choice()
    for past in objects.past(choice):
        step = story.step(past.revision, past.key, past.object)
        if step is not None:
            yield step


def new_steps(
    source: LiveSource, objects: Objects, story: Story, wanted: Identity, *, seconds: float | None = None
) -> Generator[Step]:
    """Watch etcd for `seconds` and yield trace steps as they occur. Existing objects are added to the trace without
    yielding a step.
    """
    at = source.revision
    _add_present(objects.at(at), story, wanted)
    for record in source.follow(Selection(), at, seconds=seconds):
        item = record.item
        identity = objects.layout.identify(item.key)
        if identity is None or (wanted.namespace and identity.namespace not in (wanted.namespace, "")):
            continue
        after = None if record.revision.tombstone else objects.decode(item)
        step = story.step(Revision(record.revision.main), item.key, after)
        if step is not None:
            yield step


def _add_present(objects: Objects, story: Story, wanted: Identity) -> None:
    """Add the existing objects to the trace.

    The scan repeats until it finds no more objects, because an owner may be listed after its dependents.
    """
    choice = Choice(namespace=wanted.namespace) if wanted.namespace else Choice()
    while any([story.add(obj) for obj in objects.objects(choice)]):
        pass
