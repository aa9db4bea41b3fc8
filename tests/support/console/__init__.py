"""Test helpers for the web console, including its server, its pages and a browser."""
