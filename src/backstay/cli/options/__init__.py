"""Options shared by several commands, and the objects that are built from them."""
