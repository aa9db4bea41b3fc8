"""Builds the addresses of pages. Every link of the console comes from this module, so no link leads to another server.

address("shop", "objects", at="2026-12-23T12:00:00Z", ns="production")    /shop/objects?at=2026-12-23T12:00:00Z&ns=production
"""

from urllib.parse import quote, urlencode

from backstay.server.http.messages import Request

_PLAIN = "/:@,~"
"""Characters that are left readable in a query."""


def address(*parts: str, **query: str | int | None) -> str:
    """The address of a page. Empty and missing values of the query are left out."""
    path = "/" + "/".join(quote(segment, safe="") for segment in parts)
    given = {name: value for name, value in query.items() if value not in (None, "", 0)}
    return path + (f"?{urlencode(given, safe=_PLAIN, quote_via=quote)}" if given else "")


def without(request: Request, name: str) -> str:
    """The address of a request without the parameter `name`. A path such as `//other.example/` does not lead to another host."""
    parts = [segment for segment in request.path.split("/") if segment]
    return address(*parts, **{key: values[-1] for key, values in request.query.items() if key != name})
