"""The simulated cluster of a lab: its files, processes and control plane, and the helpers that inspect them when the
lab is graded.
"""
