"""Repairs a damaged repository, and reads one whose oldest files were deleted.

documents      finds replacements for lost signed documents, and the gaps that remain in the chains of manifests
plan           reads every file, and decides what to replace and what to write off
apply          carries out the plan
transfer       copies a lost backup from another repository of the same cluster
recovery_kit   opens what is left of a repository, for a restore
"""
