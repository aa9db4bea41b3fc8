"""The test harness: test selection, sampling and timing, and the real servers that tests run against."""
