"""Runs a store behind a server: checkpoints, automatic compaction, passwords, and numbers for metrics. Start with `runner`."""
