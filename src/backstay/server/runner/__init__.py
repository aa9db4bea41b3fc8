"""Runtime support for the embedded server: checkpoints, automatic compaction, password hashing and metrics. The entry
point is `runner`.
"""
