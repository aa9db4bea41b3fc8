"""Backups as people see them: one snapshot, however many places have a copy of it. For `list`, `tag`, `hold` and `delete`.

backups            matches the copies of one backup, and finds the backup that a word names
holds              matches the copies of one hold
place              what a repository and a folder of plain files both offer; `repository_place` and `plain_place` implement it
deletion           decides whether a backup may be deleted by hand, and says where its records remain
"""
