"""Clients of one Python driver, with its defaults: `tenants.py DRIVER URL FIRST COUNT TENANTS`. See `src/bin/drivers.rs`."""

import asyncio
import sys
import threading
from urllib.parse import urlsplit

DRIVER, URL = sys.argv[1:3]
FIRST, COUNT, TENANTS = map(int, sys.argv[3:])
ZONES = ["UTC", "Asia/Tokyo", "America/Lima"]
ASK = "INSERT INTO said SELECT %s, n FROM own RETURNING concat_ws(' ', tenant, user, current_setting('TimeZone'))"


def psycopg():
    import psycopg

    connection = psycopg.connect(URL)

    def run(text, *values):
        with connection.transaction():
            cursor = connection.execute(text, values or None)
            return values and cursor.fetchone()[0]

    return run


def asyncpg():
    import asyncpg

    loop = asyncio.new_event_loop()
    connection = loop.run_until_complete(asyncpg.connect(URL, loop=loop))
    return lambda text, *values: loop.run_until_complete(connection.fetchval(text.replace("%s", "$1"), *values))


def sqlalchemy():
    import sqlalchemy

    connection = sqlalchemy.create_engine(URL.replace("postgres:", "postgresql:", 1)).connect()

    def run(text, *values):
        with connection.begin():
            result = connection.execute(sqlalchemy.text(text.replace("%s", ":client")), {"client": values and values[0]})
            return values and result.scalar()

    return run


def django():
    from django.db import connection, transaction

    def run(text, *values):
        with transaction.atomic(), connection.cursor() as cursor:
            cursor.execute(text, values or None)
            return values and cursor.fetchone()[0]

    return run


def state_of(error):
    """The SQLSTATE, wherever the driver has put it."""
    while error is not None:
        state = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
        if state:
            return state
        error = error.__cause__


def serve(client):
    tenant = client % TENANTS
    run, own, done, lost = globals()[DRIVER](), f"{tenant} t{tenant} {ZONES[tenant % 3]}", 0, 0
    for setting in [f"search_path = t{tenant}", f"ROLE t{tenant}", f"TIME ZONE '{ZONES[tenant % 3]}'"]:
        run(f"SET {setting}")
    say("ready")
    while not over.wait(1):
        try:
            answer = run(ASK, client)
        except Exception as error:
            if state_of(error) != "40001":
                raise
            lost += 1
        else:
            assert answer == own, f"{answer}, not {own}"
            done += 1
    say(f"{client} {done} {lost}")


def say(line):
    with saying:
        print(line, flush=True)


if DRIVER == "django":
    from django.conf import settings

    url = urlsplit(URL)
    login = {"USER": url.username, "PASSWORD": url.password, "HOST": url.hostname, "PORT": url.port, "NAME": url.path[1:]}
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **login}})

over, saying = threading.Event(), threading.Lock()
for number in range(FIRST, FIRST + COUNT):
    threading.Thread(target=serve, args=[number]).start()
sys.stdin.read()
over.set()
