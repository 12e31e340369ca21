"""A function that counts a page view. Each invocation opens a connection, commits once and disconnects."""

import os
from uuid import UUID

import psycopg
from transactions import transact

# The view counts only if the request's ID is new, which makes the statement idempotent.
COUNT_VIEW = """
    WITH first_attempt AS (
        INSERT INTO example_functions.invocations (request_id) VALUES (%s) ON CONFLICT DO NOTHING RETURNING 1
    )
    INSERT INTO example_functions.page_views SELECT %s, 1 FROM first_attempt
    ON CONFLICT (page) DO UPDATE SET views = page_views.views + 1
"""


def connect() -> psycopg.Connection:
    # One statement is atomic. Without BEGIN and COMMIT, it holds its backend and its locks for one round trip.
    return psycopg.connect(os.environ["WRITER_URL"], autocommit=True)


def handle(request_id: UUID, page: str) -> None:
    transact(connect, lambda connection: connection.execute(COUNT_VIEW, (request_id, page)))
