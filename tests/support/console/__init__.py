"""The console in a test: its server, its pages and a browser."""
