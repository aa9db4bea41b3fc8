"""Text parsing and formatting helpers shared by all layers: times, durations, sizes, cron schedules, plurals and identifiers."""
