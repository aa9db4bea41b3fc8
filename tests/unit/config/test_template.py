"""An edit of backstay.toml changes one value, and keeps the user's comments and layout."""

import tomllib

import pytest

from backstay.config.template import with_location, with_receivers, with_repository, with_values

TEXT = """\
# first
alert = [
  "https://hooks.example/a",  # on call
  "ops@example.org",  # team
]

[repositories.near]  # in the rack
  location = '/srv/old'   # NFS

[clusters.eu]
endpoints = ["https://cp1:2379"]  # this host
repositories = [
  "near",  # fast
]

# between
[repositories.far]
location = "/srv/far"

[clusters]
us = { endpoints = ["https://cp1:2379"], repositories = ["far"] }  # inline
asia.endpoints = ["https://cp1:2379"]  # dotted
asia.repositories = ["far"]
"""
NEWLINES = pytest.mark.parametrize("newline", ["\n", "\r\n"])


@NEWLINES
def test_a_new_location_keeps_the_comment_on_its_line(newline: str) -> None:
    text = TEXT.replace("\n", newline)
    assert with_location(text, "near", "/srv/new") == text.replace("/srv/old", "/srv/new")
    assert tomllib.loads(with_location(text, "near", "/it's"))["repositories"]["near"]["location"] == "/it's"


@NEWLINES
def test_new_receivers_keep_the_comments_between_them(newline: str) -> None:
    text = TEXT.replace("\n", newline)
    assert with_receivers(text, ["file:/a", "ops@example.org"]) == text.replace("https://hooks.example/a", "file:/a")


@pytest.mark.parametrize("endpoints", [("https://cp2:2379",), ("https://cp2:2379", "https://cp3:2379")])
def test_clusters_are_edited_in_any_layout(endpoints: tuple[str, ...]) -> None:
    edited = with_values(TEXT, {name: {"endpoints": endpoints} for name in ("eu", "us", "asia")})
    assert edited == TEXT.replace("https://cp1:2379", '", "'.join(endpoints))


@pytest.mark.parametrize("cluster", ["eu", "us", "asia"])
def test_an_added_repository_keeps_all_comments(cluster: str) -> None:
    location = '/srv/"a" \\ \x7f \u00e9'
    edited = with_repository(TEXT, cluster, "a.b", location, "")
    expected = tomllib.loads(TEXT)
    expected["clusters"][cluster]["repositories"].append("a.b")
    expected["repositories"]["a.b"] = {"location": location}
    assert tomllib.loads(edited) == expected
    assert all(line.partition("#")[2] in edited for line in TEXT.splitlines())
