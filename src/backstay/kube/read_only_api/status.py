"""A failed request, which the API answers with a `Status` object. Clients print its message."""

from http import HTTPStatus

from backstay.kube.values import JsonObject

_REASONS = {
    HTTPStatus.BAD_REQUEST: "BadRequest",
    HTTPStatus.UNAUTHORIZED: "Unauthorized",
    HTTPStatus.FORBIDDEN: "Forbidden",
    HTTPStatus.NOT_FOUND: "NotFound",
    HTTPStatus.NOT_ACCEPTABLE: "NotAcceptable",
    HTTPStatus.GONE: "Expired",
    HTTPStatus.INTERNAL_SERVER_ERROR: "InternalError",
}


class Failure(Exception):
    """A request has no answer. `details` name the object."""

    def __init__(self, code: HTTPStatus, message: str, details: JsonObject | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.status: JsonObject = {
            "kind": "Status",
            "apiVersion": "v1",
            "metadata": {},
            "status": "Failure",
            "message": message,
            "reason": _REASONS[code],
            "details": details or {},
            "code": code.value,
        }


def unknown_path() -> Failure:
    """The failure of a request for something that the API does not have, in the words of an API server."""
    return Failure(HTTPStatus.NOT_FOUND, "the server could not find the requested resource")
