"""Finds lost Kubernetes objects and brings them back: the work of `kube lost` and `kube restore`, without their screens.

request            what the user has asked `kube restore` for
caller             whom to tell and to ask, and the options that printed commands repeat
job                one restore: chooses the state, plans, and carries the plan out with `kube.restore`
state_finder       the state before the accident, from `repository_search` or `folder_search`, and `recent_losses`
relevance          the days of an archive that this search may skip
state_read         the name of that state, for later commands
history_backup     the extra backups before and after a restore
source_deletions   the namespaces and definitions that were deleted in the last week
"""
