"""Implements `init`, `config init`, `config add` and `recipient replace`, which create repositories and replace their keys."""
