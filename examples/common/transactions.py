"""Runs a transaction, and repeats it if a failover interrupts it."""

import random
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import TypeVar

from psycopg import Connection, OperationalError

T = TypeVar("T")

# The transaction was rolled back, or has not begun.
NOT_COMMITTED = {"40001", "40P01", "53300", "57P03"}
# The transaction may have committed. A connection that fails or breaks has no SQLSTATE.
OUTCOME_UNKNOWN = {"40003", "57P01", None}
BACKOFF_SECONDS = (0.05, 0.1, 0.2, 0.5, 1, 2, 4, 8)


def transact(connect: Callable[[], AbstractContextManager[Connection]], work: Callable[[Connection], T]) -> T:
    """Returns the result of `work` once it has committed.

    `work` must be idempotent, because it also runs again if the outcome of its commit is unknown.
    """
    pauses = list(BACKOFF_SECONDS)
    while True:
        try:
            # psycopg commits at the end of this block, or rolls back after an exception.
            with connect() as connection:
                return work(connection)
        except OperationalError as error:
            if error.sqlstate not in NOT_COMMITTED | OUTCOME_UNKNOWN or not pauses:
                raise
        time.sleep(pauses.pop(0) * random.uniform(0.5, 1.5))
