"""Reads many small objects ahead, several at a time, because each read from a remote storage takes a round trip.

    for fetched in ahead((partial(read, name) for name in names), at_once=16):
        use(fetched())      # in the order of the names; if reading has failed, this call raises the error

`Features.reads_at_once` has the best value of `at_once` for a store. With 1, nothing is read ahead and no thread is created. At
most `2 * at_once` results are in memory.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
lazy from concurrent.futures import Future, ThreadPoolExecutor

from backstay.errors.known_values import with_known_values


def ahead[T](calls: Iterable[Callable[[], T]], at_once: int) -> Iterator[Callable[[], T]]:
    """For each of `calls`, in their order, a function that returns the result of the call.

    If the caller stops early, the remaining calls are cancelled; those that have begun end in the background.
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
        # The garbage collector may run this in any thread, even in one that holds a lock that `Thread.join` needs.
        pool.shutdown(wait=False)
