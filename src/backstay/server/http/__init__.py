"""The embedded server's HTTP/1.1 endpoints: the JSON gateway, health checks, version and metrics."""
