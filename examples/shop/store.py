"""The shop's SQL. Writes go to the cluster endpoint, and reads to the reader endpoint."""

import os
from typing import NamedTuple
from uuid import UUID

from psycopg import Connection
from psycopg_pool import ConnectionPool
from transactions import transact

REPLICA_WAIT_MS = 2000

writer = ConnectionPool(os.environ["WRITER_URL"], min_size=1, max_size=8, open=False)
# A session stays on its reader when that is promoted. The short lifetime moves the reads off the new writer.
readers = ConnectionPool(os.environ["READER_URL"], min_size=1, max_size=8, max_lifetime=60, open=False)


class Order(NamedTuple):
    id: UUID
    customer: str
    product: str
    quantity: int


class View(NamedTuple):
    stock: dict[str, int]
    order: Order | None
    role: str


def place(order: Order) -> str:
    """Records an order unless its ID is known, and returns an LSN at which it is visible."""

    def record(connection: Connection) -> None:
        inserted = connection.execute(
            "INSERT INTO example_shop.orders VALUES (%s, %s, %s, %s) ON CONFLICT (id) DO NOTHING", order
        )
        if inserted.rowcount == 1:
            connection.execute(
                "UPDATE example_shop.products SET stock = stock - %s WHERE name = %s", (order.quantity, order.product)
            )

    def current_lsn(connection: Connection) -> str:
        [(lsn,)] = connection.execute("SELECT pg_current_wal_lsn()")
        return str(lsn)

    transact(writer.connection, record)
    # An LSN from within that transaction would precede its commit.
    return transact(writer.connection, current_lsn)


def view(order_id: UUID | None, lsn: str) -> View:
    """Reads the stock and an order, with all commits up to `lsn`. The writer answers if the reader lags."""

    def read(connection: Connection) -> View:
        stock = connection.execute("SELECT name, stock FROM example_shop.products ORDER BY name").fetchall()
        order = connection.execute(
            "SELECT id, customer, product, quantity FROM example_shop.orders WHERE id = %s", (order_id,)
        ).fetchone()
        [(role,)] = connection.execute("SELECT borealis_role()")
        return View(dict(stock), Order(*order) if order else None, role)

    def read_when_current(connection: Connection) -> View | None:
        [(is_current,)] = connection.execute("SELECT borealis_wait_for_lsn(%s, %s)", (lsn, REPLICA_WAIT_MS))
        return read(connection) if is_current else None

    return transact(readers.connection, read_when_current) or transact(writer.connection, read)
