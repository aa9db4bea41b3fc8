"""Data files (called `run` in the code) are immutable files of sorted key-value records, encrypted by default. `rows`
encodes their frames, and `footer` encodes the frame index.
"""
