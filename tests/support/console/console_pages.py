"""Helpers for reading web console pages and following their links."""

import base64
import html
import re

from tests.support.console.console_server import ConsoleClient


def text_of(body: str) -> str:
    """Return the text of an HTML page with the tags removed and whitespace normalised."""
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", body)).split())


def values_of_secrets(console: ConsoleClient) -> list[str]:
    """Return the values of the Secret `opaque`, except very short ones. They are read directly from the data source
    rather than from the console's pages.
    """
    site = console.console._site
    (dataset,) = site.datasets.values()
    with site.objects(dataset, "latest", 0) as objects:
        found = objects.get(objects.find("secrets"), "opaque", "staging")
    assert found is not None
    assert found.json is not None
    return [base64.b64decode(each).decode() for each in found.json["data"].values() if len(each) > 7]


def follow(console: ConsoleClient, target: str) -> str:
    """Request `target`, follow any redirects and return the text of the resulting page."""
    answer = console.get(target)
    while answer.status == 303:
        answer = console.get(answer.headers["Location"])
    assert answer.status == 200, f"{target}: {text_of(answer.body)}"
    return text_of(answer.body)
