"""Measures the API process with boto3: the time to a new cluster, the time to describe many, its memory and its CPU."""

import argparse
import json
import os
import statistics
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

import boto3

ENGINE = "aurora-postgresql"
SAMPLING_SECONDS = 20
WAITER = {"Delay": 0.1, "MaxAttempts": 6000}


def borealis(program: list[str], *arguments: str) -> Any:
    return json.loads(subprocess.run([*program, "--json", *arguments], check=True, stdout=subprocess.PIPE).stdout)


def cpu_percent(pid: int) -> float:
    """The share of one core that a process uses during the next SAMPLING_SECONDS."""

    def ticks() -> int:
        return sum(map(int, Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]))

    before = ticks()
    time.sleep(SAMPLING_SECONDS)
    return 100 * (ticks() - before) / os.sysconf("SC_CLK_TCK") / SAMPLING_SECONDS


def memory(pid: int) -> str:
    fields = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    resident, private = (int(fields[name].split()[0]) // 1024 for name in ("VmRSS", "RssAnon"))
    return f"{resident} MiB resident, of which {private} MiB are not the shared program file"


def measure_sampling(pid: int, url: str) -> None:
    print(f"API process, one idle cluster: {cpu_percent(pid):.2f}% of a core")
    subprocess.run(["pgbench", "-i", "-q", url], check=True, capture_output=True)
    load = ["pgbench", "-n", "-c", "8", "-T", str(SAMPLING_SECONDS), url]
    with subprocess.Popen(load, stdout=subprocess.DEVNULL) as pgbench:
        print(f"API process, TPC-B with 8 clients: {cpu_percent(pid):.2f}% of a core")
    if pgbench.returncode != 0:
        raise RuntimeError("pgbench failed")


def create_cluster(rds: Any, name: str) -> None:
    rds.create_db_cluster(DBClusterIdentifier=name, Engine=ENGINE, MasterUsername="app", ManageMasterUserPassword=True)


def measure_creation(rds: Any) -> None:
    began = time.monotonic()
    create_cluster(rds, "shop")
    rds.create_db_instance(
        DBInstanceIdentifier="shop-1", DBClusterIdentifier="shop", Engine=ENGINE, DBInstanceClass="db.r6g.large"
    )
    rds.get_waiter("db_instance_available").wait(DBInstanceIdentifier="shop-1", WaiterConfig=WAITER)
    print(f"Cluster and first instance available: {time.monotonic() - began:.1f} s")


def measure_description(rds: Any, clusters_count: int) -> None:
    """The added clusters have no instances. The time excludes boto3's parser."""
    for number in range(len(rds.describe_db_clusters()["DBClusters"]), clusters_count):
        create_cluster(rds, f"c{number}")
    rds.get_waiter("db_cluster_available").wait(WaiterConfig={"Delay": 5, "MaxAttempts": 720})
    marks: list[float] = []
    for event in ("before-send", "before-parse"):
        rds.meta.events.register(event, lambda **_: marks.append(time.monotonic()))
    for _ in range(21):
        rds.describe_db_clusters()
    median = statistics.median(end - start for start, end in zip(marks[::2], marks[1::2], strict=True))
    print(f"DescribeDBClusters with {clusters_count} clusters, median of 21: {1000 * median:.0f} ms")


def measure(program: list[str], clusters_count: int) -> None:
    url = borealis(program, "up", "--port", "15433")["cluster_endpoint"]
    api = borealis(program, "api", "environment")
    pid = borealis(program, "status")["api"]["pid"]
    session = boto3.Session(api["access_key_id"], api["secret_access_key"], region_name=api["region"])
    rds = session.client("rds", endpoint_url=api["endpoint_url"], verify=api["ca_bundle"])
    measure_sampling(pid, url)
    measure_creation(rds)
    print(f"API process, 2 clusters: {memory(pid)}")
    measure_description(rds, clusters_count)
    print(f"API process, {clusters_count} clusters: {memory(pid)}; {cpu_percent(pid):.2f}% of a core")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="the path of borealis")
    parser.add_argument("--clusters", type=int, default=100, help="the number of clusters to describe")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="borealis-bench-") as directory:
        program = [arguments.program, "--dir", directory]
        try:
            measure(program, arguments.clusters)
        finally:
            borealis(program, "down")


if __name__ == "__main__":
    main()
