"""How long small calls wait during a large request: `jobs` has the requests, and `bystander` makes the small calls."""
