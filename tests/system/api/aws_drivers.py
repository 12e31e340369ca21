"""Installs AWS's advanced drivers. With arguments, it is a client that runs each line of its input through one."""

import contextlib
import subprocess
import sys
from pathlib import Path

# Beside the clients, in their virtual environment.
FOLDER = Path(sys.prefix, "aws-drivers")
PYTHON_PACKAGES = ["aws-advanced-python-wrapper==3.1.0", "psycopg[binary]", "mysql-connector-python"]
NODE_PACKAGES = ["aws-advanced-nodejs-wrapper@2.0.1", "pg", "mysql2"]


def install():
    if (FOLDER / "installed").exists():
        return
    pip = [sys.executable, "-m", "pip", "--quiet", "install", "--no-compile", "--upgrade"]
    subprocess.check_call([*pip, "--target", FOLDER / "lib", *PYTHON_PACKAGES])
    subprocess.check_call(["npm", "install", "--silent", "--ignore-scripts", "--prefix", FOLDER, *NODE_PACKAGES])
    (FOLDER / "installed").touch()


def serve(engine, host, user, password, authority):
    """A line is `read` or `write`, and a query. The answer is `=` and the first value, or the class of the error."""
    sys.path.insert(0, str(FOLDER / "lib"))
    import mysql.connector
    import psycopg
    from aws_advanced_python_wrapper import AwsWrapperConnection, release_resources

    options = {"host": host, "user": user, "password": password, "plugins": "read_write_splitting,failover_v2"}
    driver, own = (
        psycopg.Connection.connect,
        {"dbname": "postgres", "sslmode": "verify-full", "sslrootcert": authority},
    )
    if engine == "aurora-mysql":
        driver, own = (
            mysql.connector.Connect,
            {"collation": "utf8mb4_general_ci", "use_pure": True, "ssl_ca": authority},
        )
    with AwsWrapperConnection.connect(driver, autocommit=True, **options, **own) as session:
        last_mode = "write"
        for line in sys.stdin:
            mode, query = line.split(" ", 1)
            try:
                # The drivers fail over in a query, and refuse this call after a disconnection.
                if mode != last_mode:
                    session.read_only, last_mode = mode == "read", mode
                with contextlib.closing(session.cursor()) as cursor:
                    cursor.execute(query)
                    print("=", cursor.fetchall()[0][0], flush=True)
            except Exception as error:
                print("=", type(error).__name__, flush=True)
    release_resources()


if __name__ == "__main__":
    serve(*sys.argv[1:]) if sys.argv[1:] else install()
