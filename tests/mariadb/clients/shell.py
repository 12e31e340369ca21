"""Runs each line of its input with PyMySQL, and answers as `mariadb -vv` does.

Arguments: the host, the port, and whether to use TLS.
"""

import os
import sys

import pymysql

host, port, has_tls = sys.argv[1:]
tls = {"check_hostname": False} if has_tls == "true" else None
password = os.environ["MYSQL_PWD"]
connection = pymysql.connect(host=host, port=int(port), user="admin", password=password, ssl=tls, autocommit=True)
for line in sys.stdin:
    try:
        with connection.cursor() as cursor:
            cursor.execute(line)
            print(*[row[0] for row in cursor], "Query OK", sep="\n", flush=True)
    except pymysql.Error as error:
        print("ERROR", *error.args, flush=True)
