"""Prefetch many small objects concurrently, because each read from remote storage costs a round trip.

    for fetched in ahead((partial(read, name) for name in names), at_once=16):
        use(fetched())      # results are in order; a failed read raises its error here

`Features.reads_at_once` gives the best value of `at_once` for a blob store. A value of 1 disables prefetching and does
not create threads. At most `2 * at_once` results are held in memory.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
lazy from concurrent.futures import Future, ThreadPoolExecutor

from backstay.errors.known_values import with_known_values


def ahead[T](calls: Iterable[Callable[[], T]], at_once: int) -> Iterator[Callable[[], T]]:
    """Run `calls` concurrently and yield, in order, a function that returns each call's result.

    If the caller stops early, pending calls are cancelled and running calls finish in the background.
    """
    if at_once <= 1:
        yield from calls
        return
    waiting: deque[Future[T]] = deque()
    pool = ThreadPoolExecutor(at_once, thread_name_prefix="reading-ahead")
    try:
        for call in calls:
            waiting.append(pool.submit(with_known_values(call)))
            if len(waiting) == 2 * at_once:
                yield waiting.popleft().result
        while waiting:
            yield waiting.popleft().result
    finally:
        for future in waiting:
            future.cancel()
        # Do not wait, because the garbage collector may run this block in a thread that holds a lock needed by
        # `Thread.join`.
        pool.shutdown(wait=False)
