"""Finds lost Kubernetes objects and brings them back: the work of `kube lost` and `kube restore`, without their screens.

request            what the user has asked `kube restore` for
caller             whom to tell and to ask, and the options that printed commands repeat
job                one restore: chooses the state, plans, and carries the plan out with `kube.restore`
selection_restore  what the words of a request mean in a state; `whole_accident` widens them to every scope
state_finder       the state before the accident, from `repository_search` or `folder_search`, and `recent_losses`
copy_search        asks each copy of the cluster, and takes the best answer
relevance          the days of an archive that this search may skip
state_read         the name of that state, for later commands
last_minutes       saves what only etcd has, in the archive or else with `history_backup`
object_history     all kept versions of one object; `kept_objects` reads those of all objects
source_deletions   the namespaces and definitions that were deleted in the last week
"""
