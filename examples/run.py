"""Runs the examples on a temporary cluster, each with a failover in the middle."""

import argparse
import contextlib
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

EXAMPLES = Path(__file__).resolve().parent
CHECKS = {
    "shop": "check_shop.py",
    "cache-aside": "check_prices.py",
    "reviews": "check_reviews.py",
    "functions": "check_burst.py",
}
STOP_SIGNALS = {signal.SIGHUP, signal.SIGINT, signal.SIGTERM}
TIMEOUT_SECONDS = 900

received_signals: list[int] = []


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    """Signals take effect only here, so that none interrupts the start of the cluster or its removal."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not received_signals:
        if condition():
            return
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting until {what}")
        time.sleep(0.2)
    sys.exit(128 + received_signals[0])


def borealis(*arguments: str) -> Any:
    command = ["borealis", "--json", *arguments]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, start_new_session=True)
    if done.returncode != 0:
        sys.exit(f"{' '.join(command)} failed:\n{done.stdout}{done.stderr}")
    return json.loads(done.stdout)


@contextlib.contextmanager
def running(*command: str | Path) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, start_new_session=True) as process:
        try:
            yield process
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)


def free_port() -> int:
    """Stays below the ephemeral range, where an outgoing connection could take the port."""
    for port in random.sample(range(10_000, 15_000), 100):
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    sys.exit("no port is free")


@contextlib.contextmanager
def temporary_cluster(logs: Path | None) -> Iterator[None]:
    directory = os.environ["BOREALIS_DIR"] = tempfile.mkdtemp(prefix="borealis-examples-")
    print(f"starting a cluster in {directory}", flush=True)
    try:
        borealis("up", "--port", str(free_port()))
        os.environ["WRITER_URL"] = borealis("connection-string")["url"]
        os.environ["READER_URL"] = borealis("connection-string", "reader")["url"]
        yield
    finally:
        if Path(directory, "cluster.json").exists():
            borealis("down")
            if logs:
                shutil.copytree(Path(directory, "log"), logs, dirs_exist_ok=True)
        shutil.rmtree(directory)
        print("\nthe cluster is stopped and deleted")


@contextlib.contextmanager
def temporary_redis() -> Iterator[None]:
    with tempfile.TemporaryDirectory(prefix="borealis-examples-redis-") as directory:
        address = Path(directory, "socket")
        options = ["--port", "0", "--save", "", "--dir", directory, "--logfile", "log"]
        with running("redis-server", "--unixsocket", address, *options) as server:
            wait_until("Redis listens", lambda: address.exists() or server.poll() is not None)
            if server.returncode is not None:
                sys.exit(f"redis-server failed:\n{Path(directory, 'log').read_text()}")
            os.environ["REDIS_URL"] = f"unix://{address}"
            yield


def writer() -> str:
    wait_until("the cluster is healthy", lambda: borealis("status")["health"]["state"] == "healthy")
    return next(str(one["name"]) for one in borealis("status")["instances"] if one["role"] == "writer")


def run_to_end(what: str, *command: str | Path) -> None:
    with running(*command) as process:
        wait_until(f"{what} has ended", lambda: process.poll() is not None)
    if process.returncode != 0:
        sys.exit(f"{what} has failed")


def run_example(name: str, failover: list[str]) -> None:
    old_writer = writer()
    print(f"\n== {name}", flush=True)
    if name == "functions":
        borealis("capacity", "0.5-2", "--pause-after", "2s")
    if name == "reviews":
        for model in ("embeddings", "sentiment"):
            run_to_end(f"the download of {model}", "borealis", "model", "pull", model)
    run_to_end(name, sys.executable, EXAMPLES / name / CHECKS[name], "borealis", *failover)
    if writer() == old_writer:
        sys.exit(f"{name} ran without a failover")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=CHECKS, help="run one example")
    parser.add_argument("--crash", action="store_true", help="kill the writer instead of a planned failover")
    parser.add_argument("--bin", type=Path, help="the directory of the borealis program, if it is not on PATH")
    parser.add_argument("--logs", type=Path, help="copy the cluster's logs into this directory at the end")
    options = parser.parse_args()
    if options.bin:
        os.environ["PATH"] = f"{options.bin.resolve()}:{os.environ['PATH']}"
    names = [options.only] if options.only else list(CHECKS)
    needs_redis = "cache-aside" in names
    for program in ["borealis", "redis-server"] if needs_redis else ["borealis"]:
        if not shutil.which(program):
            sys.exit(f"{program} is not on PATH; `make examples` provides it")
    os.environ["PYTHONPATH"] = str(EXAMPLES / "common")
    for number in STOP_SIGNALS:
        signal.signal(number, lambda received, _: received_signals.append(received))

    with temporary_redis() if needs_redis else contextlib.nullcontext(), temporary_cluster(options.logs):
        for name in names:
            run_example(name, ["kill", "writer"] if options.crash else ["failover"])


if __name__ == "__main__":
    main()
