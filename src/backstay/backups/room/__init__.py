"""Keeps the room on a disk that scheduled backups need.

spare_room   refuses the archive and extra backups if they would take that room
"""
