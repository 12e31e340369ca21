"""The load generator of the examples' checks."""

import os
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from typing import TypeVar

import psycopg

T = TypeVar("T")


def connect() -> psycopg.Connection:
    return psycopg.connect(os.environ["WRITER_URL"])


def reset_schema(script: str) -> None:
    """Runs the schema.sql that is beside a script."""
    with connect() as connection:
        connection.execute(Path(script).with_name("schema.sql").read_bytes())


def require(condition: bool, problem: str) -> None:
    if not condition:
        sys.exit(f"check failed: {problem}")


def run_load(step: Callable[[int], T], count: int, concurrency: int) -> list[T]:
    """Calls `step` with each number below `count`, and returns the results in that order.

    If the program has arguments, such as `borealis failover`, they are run as a command after a quarter of the steps.
    The load continues meanwhile, but its last fifth is kept for afterwards.
    """
    all_submitted, command_ended = threading.Event(), threading.Event()

    def run_step(number: int) -> T:
        (all_submitted if number < count * 0.8 else command_ended).wait()
        return step(number)

    pool = ThreadPoolExecutor(concurrency)
    try:
        futures = [pool.submit(run_step, number) for number in range(count)]
        all_submitted.set()
        for completed, future in enumerate(as_completed(futures)):
            future.result()
            if completed == count // 4:
                if command := sys.argv[1:]:
                    subprocess.run(command, check=True)
                command_ended.set()
        return [future.result() for future in futures]
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
        all_submitted.set()
        command_ended.set()
        pool.shutdown()
