"""The `backstay console` command and the web site that it serves."""
