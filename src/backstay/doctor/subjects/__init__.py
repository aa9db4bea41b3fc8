"""One subject a file. Each has its findings, then the checks that report them, then the rules that give advice.

Checks use only the facts. A rule may also read the files that its repair would change.
"""

__all__: list[str] = []
