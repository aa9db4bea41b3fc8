"""The ten labs, one folder each; `backstay.lab.definition` describes the files in a folder."""
