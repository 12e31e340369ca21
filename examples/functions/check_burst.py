"""Waits until the cluster has paused, and sends it a burst of invocations. Each must be recorded exactly once."""

import json
import resource
import subprocess
import time
from collections import Counter
from uuid import uuid4

from checking import connect, require, reset_schema, run_load
from handler import handle

INVOCATIONS = 2000
CONCURRENCY = 500
PAUSE_TIMEOUT_SECONDS = 120


def wait_for_pause() -> None:
    deadline = time.monotonic() + PAUSE_TIMEOUT_SECONDS
    while not (capacity := json.loads(subprocess.check_output(["borealis", "capacity", "--json"])))["is_paused"]:
        pause_after = capacity["range"] and capacity["range"]["pause_after_seconds"]
        require(bool(pause_after), "run `borealis capacity 0.5-2 --pause-after 2s` first")
        require(time.monotonic() < deadline, f"the cluster is kept awake by {capacity['kept_awake_by'] or 'clients'}")
        time.sleep(0.5)


def main() -> None:
    # The usual soft limit of 1,024 open files is too close to what the connections need.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    reset_schema(__file__)
    events = [(uuid4(), f"/what's-new/{number % 100}") for number in range(INVOCATIONS)]
    wait_for_pause()
    started = time.monotonic()

    def invoke(number: int) -> float:
        handle(*events[number])
        # Function platforms deliver some events twice.
        if number % 50 == 0:
            handle(*events[number])
        return time.monotonic() - started

    ends = run_load(invoke, INVOCATIONS, CONCURRENCY)
    with connect() as connection:
        recorded = connection.execute("SELECT request_id, instance FROM example_functions.invocations").fetchall()
        views = connection.execute("SELECT page, views FROM example_functions.page_views").fetchall()
    require(dict(recorded).keys() == dict(events).keys(), "the recorded invocations are not those that ran")
    require(dict(views) == Counter(page for _, page in events), "a view is lost, or was counted twice")
    shares = ", ".join(f"{count:,} by {name}" for name, count in Counter(name for _, name in recorded).items())
    print(f"the paused cluster answered after {min(ends):.1f} s; {INVOCATIONS:,} invocations took {max(ends):.1f} s")
    print(f"each was recorded exactly once: {shares}")


if __name__ == "__main__":
    main()
