"""Recorded data in `tests/data`, the programs that write it, and what earlier releases did."""
