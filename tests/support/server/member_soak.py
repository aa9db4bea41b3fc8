"""The data size and the reporter type for the multi-member soak tests."""

from collections.abc import Callable

VALUES, VALUE_BYTES, TOGETHER = 6_400, 16 << 10, 50  # 100 MiB
Report = Callable[[str, str], None]
