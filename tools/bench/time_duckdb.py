"""Times queries in DuckDB for `bench`. The arguments are the rounds, the SQL that loads the data, and the queries.

It prints JSON: for each query and round, the milliseconds of wall time and of CPU time.
"""

import json
import sys
import time

import duckdb


def measure(connection: duckdb.DuckDBPyConnection, query: str) -> tuple[float, float]:
    wall, cpu = time.perf_counter(), time.process_time()
    connection.execute(query).fetchall()
    return 1e3 * (time.perf_counter() - wall), 1e3 * (time.process_time() - cpu)


def main() -> None:
    rounds, load, *queries = sys.argv[1:]
    connection = duckdb.connect(config={"autoinstall_known_extensions": False})
    connection.execute("SET enable_progress_bar = false")
    connection.execute(load)
    print(json.dumps([[measure(connection, query) for _ in range(int(rounds))] for query in queries]))


if __name__ == "__main__":
    main()
