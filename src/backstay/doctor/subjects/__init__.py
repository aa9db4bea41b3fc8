"""The subjects that `doctor` examines, one per module. Each module defines its findings, the checks that report them,
and the rules that give advice.

Checks use only the collected facts. A rule may also read the files that its repair would change.
"""

__all__: list[str] = []
