"""What sessions keep and what they are told when their server exits. Each scenario runs up to its `yield` before that.

Arguments: the port, the program, its directory, and the commands that end a server.
"""

import json
import os
import ssl
import struct
import subprocess
import sys
import time

import pymysql
from pymysql.constants import CLIENT, COMMAND

PORT, PROGRAM, DIRECTORY, *EVENTS = sys.argv[1:]
ROLLED_BACK, IN_DOUBT, CLOSED = 1213, 1180, 1927
SETUP = """
    CREATE OR REPLACE DATABASE shop; CREATE OR REPLACE DATABASE `läden`; USE shop;
    CREATE TABLE t (n INT AUTO_INCREMENT PRIMARY KEY); CREATE TABLE gone (n INT); CREATE SEQUENCE s;
    CREATE TABLE plain (n INT) ENGINE = MyISAM;
    CREATE FUNCTION locks() RETURNS INT RETURN GET_LOCK('in a function', 0);
    CREATE FUNCTION writes() RETURNS INT BEGIN INSERT INTO t VALUES (900); RETURN SLEEP(999); END;
    CREATE PROCEDURE sets() SET group_concat_max_len = 77;
    CREATE OR REPLACE ROLE clerk; GRANT ALL ON `läden`.* TO clerk;
    CREATE OR REPLACE USER ann IDENTIFIED BY 'p' REQUIRE SSL; GRANT clerk TO ann;
    SET sql_mode = ORACLE; CREATE PACKAGE p AS FUNCTION f RETURN INT; END;
    CREATE PACKAGE BODY p AS v INT := 1; FUNCTION f RETURN INT AS BEGIN RETURN v; END; END
"""
PINS = [
    ("SELECT @a := 1", "user_variable", "user variables"),
    ("SELECT 1 INTO @a", "user_variable", "user variables"),
    ("CREATE TEMPORARY TABLE passing (n INT)", "temporary_table", "temporary tables"),
    ("SELECT locks()", "lock", "a lock"),
    ("HANDLER t OPEN", "lock", "HANDLER"),
    ("LOCK TABLES mysql.help_topic READ", "lock", "a lock"),
    ("XA START 'x'", "xa", "XA"),
    ("PREPARE named FROM 'DO 1'", "named_statement", "PREPARE"),
    ("SET timestamp = 1", "setting", "a setting"),
    ("SET sql_mode = ORACLE; SELECT p.f()", "package", "package"),
]


def borealis(*arguments):
    return subprocess.check_output([PROGRAM, *arguments, "--dir", DIRECTORY], stdin=subprocess.DEVNULL)


def tls(version=ssl.TLSVersion.TLSv1_3):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode, context.maximum_version = False, ssl.CERT_NONE, version
    return context


def until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def fails(code, text, action, *arguments):
    try:
        outcome = action(*arguments)
    except pymysql.Error as error:
        outcome = error
        if error.args[0] in ([code] if code else [2006, 2013]) and text in error.args[1]:
            return
    raise AssertionError(f"expected {code} with {text!r}, not {outcome!r}")


class Client(pymysql.Connection):
    """PyMySQL, with the binary protocol for statements that have one parameter and return one BIGINT."""

    def __init__(self, statements=None, **options):
        usual = {"user": "admin", "password": os.environ["MYSQL_PWD"], "database": "shop", "autocommit": True}
        super().__init__(
            host="127.0.0.1", port=int(PORT), read_timeout=60, client_flag=CLIENT.MULTI_STATEMENTS, **(usual | options)
        )
        if statements:
            self.sql(statements)

    def sql(self, text):
        with self.cursor() as cursor:
            cursor.execute(text)
            return cursor.fetchone()

    def start(self, text):
        self._execute_command(COMMAND.COM_QUERY, text)
        sleeps = f"SELECT 1 FROM information_schema.processlist WHERE id = {self.thread_id()} AND state = 'User sleep'"
        until(lambda: Client().sql(sleeps))

    def answer(self):
        self._read_query_result()

    def command(self, kind, payload, packets_count):
        self._execute_command(kind, payload)
        return [self._read_packet().get_all_data() for _ in range(packets_count)]

    def prepare(self, text):
        return self.command(COMMAND.COM_STMT_PREPARE, text, 5)[0][1:5]

    def execute(self, statement, number, has_types=False, has_cursor=False):
        types = b"\1\x08\0" if has_types else b"\0"
        payload = statement + struct.pack("<?Ix", has_cursor, 1) + types + struct.pack("<q", number)
        packets = self.command(COMMAND.COM_STMT_EXECUTE, payload, 3 if has_cursor else 5)
        return None if has_cursor else struct.unpack("<2xq", packets[3])[0]


def keeps(statements, values, **options):
    client, twin = Client(statements, **options), Client(statements, **options)
    expected = twin.sql(f"SELECT {values}")
    yield
    assert client.sql(f"SELECT {values}") == expected, (statements, expected)
    assert client.sql("SELECT CONNECTION_ID()") == (client.thread_id(),)


def keeps_what_the_last_statement_has_left():
    client = Client("DO NEXTVAL(s); INSERT INTO t VALUES (); SET TRANSACTION READ ONLY; DO 1 / 0")
    yield
    assert "were lost" in client.sql("SHOW WARNINGS")[2]
    fails(1792, "READ ONLY", client.sql, "DELETE FROM t")
    assert client.sql("SELECT LAST_INSERT_ID()") == (1,)
    fails(1105, "was lost", client.sql, "SELECT LASTVAL(s)")


def keeps_prepared_statements():
    client = Client("SET sql_mode = PIPES_AS_CONCAT", ssl=tls())
    kept = client.prepare("SELECT CAST(? || 0 AS SIGNED) + COUNT(*) FROM t WHERE n < 0")
    invalid = client.prepare("SELECT ? FROM gone")
    assert client.execute(kept, 1, has_types=True) == 10
    client.sql("DROP TABLE gone; SET sql_mode = ''; USE mysql")
    yield
    new = client.prepare("SELECT ? + COUNT(*)")
    assert (client.execute(kept, 2), client.execute(new, 2, has_types=True)) == (20, 3)
    fails(CLOSED, "no longer valid", client.execute, invalid, 1, True)


def changes_its_user():
    client = Client("CREATE OR REPLACE USER guest; SET @a = 1")

    def become_guest():
        client.command(COMMAND.COM_CHANGE_USER, b"guest\0\0\0\x2d\0mysql_native_password\0\0", 1)
        client.write_packet(b"")
        client._read_ok_packet()

    become_guest()
    yield
    assert client.sql("SELECT CURRENT_USER(), DATABASE()") == ("guest@%", None)
    become_guest()


def passes_long_packets():
    client, text = Client(ssl=tls(), local_infile=True), "x" * (1 << 24)
    yield
    assert client.sql(f"SELECT '{text}'") == (text,)
    client.sql(f"CREATE TABLE loaded (line TEXT); LOAD DATA LOCAL INFILE '{__file__}' INTO TABLE loaded")
    assert listed()[client.thread_id()]["tie"] is None


def loses_its_transaction():
    client, rolls_back = Client("INSERT INTO t VALUES (500)", autocommit=False), Client("BEGIN")
    yield
    client.ping(reconnect=False)
    assert client.server_status & 1
    fails(ROLLED_BACK, "rolled back", client.commit)
    assert client.sql("SELECT COUNT(*), @@autocommit FROM t WHERE n = 500") == (0, 0)
    rolls_back.rollback()
    rolls_back.sql("DO 1")


def is_interrupted(first, running, code, continues=True):
    client = Client(first, ssl=tls())
    client.start(running)
    yield
    fails(code, "borealis", client.answer)
    if continues:
        assert client.sql("SELECT @@in_transaction") == (0,)
    else:
        fails(None, "", client.sql, "COMMIT")


def listed():
    return {client["pid"]: client for client in json.loads(borealis("clients", "--json"))}


def pinned_sessions_are_closed():
    cursor, long_data, old_tls = Client(), Client(), Client(ssl=tls(ssl.TLSVersion.TLSv1_2))
    cursor.execute(cursor.prepare("SELECT ? + n FROM t"), 1, has_types=True, has_cursor=True)
    long_data.command(COMMAND.COM_STMT_SEND_LONG_DATA, long_data.prepare("SELECT ?") + b"\0\0part", 0)
    long_data.ping(reconnect=False)
    pinned = [(Client(statements, ssl=tls()), name, text) for statements, name, text in PINS]
    pinned += [(cursor, "cursor", "cursor"), (long_data, "long_data", "parameter"), (old_tls, "tls", "")]
    shown = listed()
    for client, name, _ in pinned:
        entry = shown[client.thread_id()]
        assert (entry["tie"], entry["role"], entry["database"]) == (name, "admin", "shop"), (name, entry)
    yield
    for client, _, text in pinned:
        fails(CLOSED if text else None, text, client.sql, "DO 1")


def is_not_resumed_after(user, change):
    Client(f"CREATE OR REPLACE USER {user} IDENTIFIED BY 'p'")
    client = Client(user=user, password="p", database=None)
    Client(change)
    yield
    fails(CLOSED, "Access denied", client.sql, "DO 1")


def is_killed_by_its_own_id_only():
    client, killed = Client(), Client()
    Client(f"KILL {killed.thread_id()}")
    yield
    fails(None, "", killed.sql, "DO 1")
    fails(1094, "Unknown thread", Client, f"KILL QUERY {killed.thread_id()}")
    client.start("SELECT SLEEP(999) FROM seq_1_to_2")
    Client(f"KILL QUERY {client.thread_id()}")
    fails(1317, "interrupted", client.answer)
    client.start("SELECT SLEEP(999)")
    borealis("clients", "terminate", str(listed()[client.thread_id()]["id"]), "--yes")
    fails(None, "", client.answer)


def scenarios():
    cipher = "(SELECT variable_value FROM information_schema.session_status WHERE variable_name = 'Ssl_cipher')"
    ann = {"user": "ann", "password": "p", "database": None, "ssl": tls()}
    return [
        keeps("SET ROLE clerk; USE `läden`", f"CURRENT_USER(), CURRENT_ROLE(), DATABASE(), {cipher}", **ann),
        keeps(
            "SET NAMES latin1 COLLATE latin1_bin, character_set_results = NULL, time_zone = '+03:00', sql_mode = ANSI",
            "@@character_set_client, @@collation_connection, @@character_set_results, @@time_zone, @@sql_mode",
        ),
        keeps(
            "CALL sets(); SET long_query_time = 1.5, innodb_lock_wait_timeout = 3, foreign_key_checks = 0;"
            "SET STATEMENT max_sort_length = 99 FOR DO 1",
            "@@group_concat_max_len, @@long_query_time, @@innodb_lock_wait_timeout, @@foreign_key_checks,"
            "@@max_sort_length",
        ),
        keeps("SELECT SQL_CALC_FOUND_ROWS * FROM seq_1_to_9 LIMIT 1", "FOUND_ROWS(), ROW_COUNT()"),
        keeps("DO GET_LOCK('a', 0), RELEASE_LOCK('a'); CREATE TEMPORARY TABLE a (n INT); DROP TABLE a", "1"),
        keeps_what_the_last_statement_has_left(),
        keeps_prepared_statements(),
        changes_its_user(),
        passes_long_packets(),
        loses_its_transaction(),
        is_interrupted("", "SELECT seq, SLEEP(999 * (seq = 9000)) FROM seq_1_to_9000", ROLLED_BACK),
        is_interrupted("BEGIN", "INSERT INTO t VALUES (600), (SLEEP(999))", ROLLED_BACK),
        is_interrupted("", "INSERT INTO t VALUES (700), (SLEEP(999))", IN_DOUBT),
        is_interrupted("", "SELECT writes()", IN_DOUBT),
        is_interrupted("BEGIN", "INSERT INTO plain VALUES (1), (SLEEP(999)), (2)", IN_DOUBT, continues=False),
        is_not_resumed_after("changed", "ALTER USER changed IDENTIFIED BY 'q'"),
        is_not_resumed_after("barred", "ALTER USER barred ACCOUNT LOCK"),
        is_not_resumed_after("dropped", "DROP USER dropped"),
        is_killed_by_its_own_id_only(),
        pinned_sessions_are_closed(),
    ]


for event in EVENTS:
    Client(SETUP, database=None)
    running = scenarios()
    for scenario in running:
        next(scenario)
    borealis(*event.split())
    while running:
        next(running.pop(0), None)
