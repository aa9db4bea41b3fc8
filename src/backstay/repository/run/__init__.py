"""Data files (`run` in the code): sorted, immutable, encrypted files of key-value records. `rows` encodes their frames,
and `footer` encodes the frame index.
"""
