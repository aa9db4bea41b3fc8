"""The checks and rules of `doctor`, with one module per topic. Each module defines the checks that report its findings
and the rules that give advice.

Checks use only the facts that have already been collected. A rule may also read the files that its repair would change.
"""

__all__: list[str] = []
