"""Isolates a lab from the host by restricting the addresses it can reach, giving it a private network and disk, and
tracking its processes.
"""
