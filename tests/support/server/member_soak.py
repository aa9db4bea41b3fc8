"""The size of the store in the soak tests of several members, and the type of their reporter."""

from collections.abc import Callable

VALUES, VALUE_BYTES, TOGETHER = 6_400, 16 << 10, 50  # 100 MiB
Report = Callable[[str, str], None]
