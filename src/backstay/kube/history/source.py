"""Reads the story of an object, from the stored history of a source or live from a running etcd.

Stored history is read once, from its oldest revision. A running etcd is first read, then watched from the next revision on, so no
revision is missed.
"""

from collections.abc import Generator

from backstay.kube.history.trace import Step, Story
from backstay.kube.objects.cluster import Choice, Objects
from backstay.kube.values import Identity
from backstay.sources.live import LiveSource
from backstay.sources.selection import Selection
from backstay.text.values import Revision


def stored_steps(objects: Objects, story: Story, wanted: Identity) -> Generator[Step]:
    """The stored steps, in the order of revisions."""
    choice = Choice(namespace=wanted.namespace) if wanted.namespace else Choice()
    for past in objects.past(choice):
        step = story.step(past.revision, past.key, past.object)
        if step is not None:
            yield step


def new_steps(
    source: LiveSource, objects: Objects, story: Story, wanted: Identity, *, seconds: float | None = None
) -> Generator[Step]:
    """New steps as they happen, for `seconds`. Objects that exist already are added to the story, but yield no step."""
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
    """Add the present objects to the story. An owner may come after its objects, so the loop repeats until it adds nothing."""
    choice = Choice(namespace=wanted.namespace) if wanted.namespace else Choice()
    while any([story.add(obj) for obj in objects.objects(choice)]):
        pass
