"""Which keys a repository may skip."""

import pytest

from backstay.kube.objects.key_ranges import KeyRanges
from backstay.kube.resources import Resource, Resources

WIDGETS = Resource("shop.example", "widgets", "Widget", True, "shop.example/widgets", is_custom=True)


def ranges(*custom: Resource, prefixes: tuple[str, ...] = ("/registry",)) -> KeyRanges:
    return KeyRanges(prefixes, lambda: Resources(custom), lambda each: each.resource != "events", ["shop", "shop-2"])


@pytest.mark.parametrize(
    ("key", "found"),
    [
        ("pods/a/web", "pods/shop-2/"),
        ("pods/shop-2/web", "pods/shop-2/web"),
        ("pods/shop-3/web", "pods/shop/"),
        ("pods/shop/web", "pods/shop/web"),
        ("pods/shops/web", "pods0"),
        ("events/shop/web", "events0"),
        ("minions/node-1", "minions/node-1"),
        ("services/specs/a/web", "services/specs/shop-2/"),
        ("shop.example/widgets/a/web", "shop.example/widgets/shop-2/"),
        ("shop.example/undefined/a/web", "shop.example/undefined/a/web"),
    ],
)
def test_only_other_namespaces_and_unwanted_resources_are_skipped(key: str, found: str) -> None:
    assert ranges(WIDGETS).seek(f"/registry/{key}".encode()) == f"/registry/{found}".encode()


def test_a_directory_that_may_have_the_objects_of_another_resource_is_read() -> None:
    nested = WIDGETS._replace(group="pods", stored_below="pods/widgets")
    for key in (b"/registry/pods/a/web", b"/registry/pods/widgets/shop/web"):
        assert ranges(nested).seek(key) == key
    key = b"/registry/events/pods/shop/web"
    assert ranges(prefixes=("/registry/events", "/registry")).seek(key) == key
