"""What programs, scripts and people rely on: `tests/data/released.toml` lists it, and a test compares today's product.

    python -m tools.surface            what of the list the product of today breaks
    python -m tools.surface --write    add what is new, at a release; nothing that breaks the list is written

`today` reads the product, `command_forms` and `call_forms` say whether one form of a thing does all that another did, and
`released` is the list and the comparison.
Fields of JSON are compared on real output, by `tests/support/samples/released_session.py`.
"""
