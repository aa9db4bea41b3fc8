"""Parses and formats the text that all layers share: times, durations, sizes, cron schedules, plurals and identifiers."""
