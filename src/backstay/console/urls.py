"""Build the URLs of console pages as paths, so that the links do not point to another server.

For example, `address("shop", "objects", at="2026-12-23T12:00:00Z",
ns="production")` returns `/shop/objects?at=2026-12-23T12:00:00Z&ns=production`.
"""

from urllib.parse import quote, urlencode

from backstay.server.http.messages import Request

_PLAIN = "/:@,~"
"""Characters that are not percent-encoded in a query string."""


def address(*parts: str, **query: str | int | None) -> str:
    """Build the URL of a page, omitting query parameters that are None, empty or 0."""
    path = "/" + "/".join(quote(segment, safe="") for segment in parts)
    given = {name: value for name, value in query.items() if value not in (None, "", 0)}
    return path + (f"?{urlencode(given, safe=_PLAIN, quote_via=quote)}" if given else "")


def without(request: Request, name: str) -> str:
    """Return a request's URL without the query parameter `name`. The path is normalised so that `//other.example/`
    cannot redirect to another host.
    """
    parts = [segment for segment in request.path.split("/") if segment]
    return address(*parts, **{key: values[-1] for key, values in request.query.items() if key != name})
