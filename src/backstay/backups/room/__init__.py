"""Keeps the room on a disk that scheduled backups need.

spare_room   refuses the archive and extra backups if they would take that room
neighbours   finds the backups of other clusters on the same disk
"""
