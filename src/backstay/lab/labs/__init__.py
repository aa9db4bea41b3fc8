"""The ten labs, each in its own directory. See `backstay.lab.definition` for the directory layout."""
