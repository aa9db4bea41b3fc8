"""The tests, sorted by the harm they prevent (see README.md), and what they share."""
