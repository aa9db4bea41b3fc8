"""API errors, which are returned as Kubernetes `Status` objects whose message the client prints."""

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
    """Raised when an API request fails. `details` identifies the affected object."""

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
    """Return the 404 error that the Kubernetes API server uses for an unknown path."""
    return Failure(HTTPStatus.NOT_FOUND, "the server could not find the requested resource")
