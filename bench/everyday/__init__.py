"""Times every command, the library and the main console pages on a small store and on one that is ten times larger."""
