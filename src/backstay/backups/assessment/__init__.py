"""Judges whether a backup brings its cluster back: is it current, readable and complete?

checks       judges a backup while it is made, when the data and the files are at hand
readable     decrypts its values with its own keys
lost_files   compares its manifests and keys with those of its predecessor
findings     the result in words, for every command that shows it
last_report  the details of the last result. They have names of Secrets and files, so they stay on the host
"""
