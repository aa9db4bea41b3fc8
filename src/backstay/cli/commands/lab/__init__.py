"""The commands and terminal output of `backstay lab`. The labs themselves are implemented in `backstay.lab`."""
