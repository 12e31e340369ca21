"""Prices in the database, with Redis as a cache in front of it."""

import os
from typing import NamedTuple
from uuid import uuid4

from psycopg import Connection
from psycopg_pool import ConnectionPool
from redis import Redis
from transactions import transact

ENTRY_SECONDS = 300
LEASE_SECONDS = 10

database = ConnectionPool(os.environ["WRITER_URL"], min_size=1, max_size=8, open=False)
cache = Redis.from_url(os.environ["REDIS_URL"])
fill_if_leased = cache.register_script("""
    if redis.call('GET', KEYS[2]) == ARGV[1] then
        redis.call('SET', KEYS[1], ARGV[2], 'EX', ARGV[3])
        redis.call('DEL', KEYS[2])
    end
""")


class Price(NamedTuple):
    cents: int
    was_cached: bool


def keys(product: int) -> tuple[str, str]:
    """The keys of a product's entry, and of the lease to fill it."""
    return f"example:price:{product}", f"example:lease:{product}"


def load(product: int) -> int:
    """Reads from the writer. A reader could return a price that has already been invalidated."""

    def select(connection: Connection) -> int:
        row = connection.execute("SELECT cents FROM example_cache.prices WHERE product = %s", (product,)).fetchone()
        if row is None:
            raise KeyError(product)
        return int(row[0])

    return transact(database.connection, select)


def get(product: int) -> Price:
    entry, lease = keys(product)
    if (cached := cache.get(entry)) is not None:
        return Price(int(cached), was_cached=True)
    # The lease is taken before the read, so every change that the read misses revokes it or deletes the entry.
    token = uuid4().hex
    cache.set(lease, token, nx=True, ex=LEASE_SECONDS)
    cents = load(product)
    fill_if_leased([entry, lease], [token, cents, ENTRY_SECONDS])
    return Price(cents, was_cached=False)


def change(product: int, cents: int) -> None:
    """Once this has returned, no new call of `get` returns an older price."""

    def update(connection: Connection) -> None:
        updated = connection.execute("UPDATE example_cache.prices SET cents = %s WHERE product = %s", (cents, product))
        if updated.rowcount == 0:
            raise KeyError(product)

    try:
        transact(database.connection, update)
    finally:
        # The transaction may have committed in spite of an error.
        cache.delete(*keys(product))
