"""Inserts each input line with a prepared statement of Connector/Python, and prints `ok` or the error number."""

import os
import sys

import mysql.connector

login = {"port": os.environ["MYSQL_TCP_PORT"], "user": "app", "password": os.environ["MYSQL_PWD"]}
connection = mysql.connector.connect(host="127.0.0.1", database="drivers", autocommit=True, **login)
cursor = connection.cursor(prepared=True)
for line in sys.stdin:
    try:
        cursor.execute("INSERT connector (text) VALUES (?)", [line.strip()])
        print("ok", flush=True)
    except mysql.connector.Error as error:
        print(error.errno, flush=True)
