"""`backstay lab`: the commands and texts for learners. `backstay.lab` does the work."""
