"""A point, from its making to its reading.

`writer` makes a point, `selection` finds one, `reader` returns all its records, and `key_reader` returns single keys.
"""
