"""The work of `init`, `config init`, `config add` and `recipient replace`: creates repositories and replaces their keys."""
