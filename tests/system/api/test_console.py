"""What a user does in the console, in Chromium. SQL and the command line confirm the effects."""

import contextlib
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime

import pytest
from console import local
from installation import until
from playwright.sync_api import expect

MARKUP = "<img src=x onerror=alert(1)>"
TABS = [
    "overview",
    "sql",
    "performance",
    "metrics",
    "scaling",
    "storage",
    "recovery",
    "regions",
    "alarms",
    "events",
    "logs",
    "cost",
    "security",
    "parameters",
    "settings",
]


@contextlib.contextmanager
def load(borealis, cluster):
    """Runs a slow query and an insert in turns, and yields the numbers whose commits were acknowledged."""
    acknowledged, ended = [], threading.Event()

    def run():
        number = 0
        while not ended.is_set():
            number += 1
            statements = ["-c", f'SELECT pg_sleep(0.4) AS "{MARKUP}"', "-c", f"INSERT INTO orders VALUES ({number})"]
            done = subprocess.run(
                borealis.command("psql", "--cluster", cluster, "--", *statements), capture_output=True
            )
            if b"INSERT 0 1" in done.stdout:
                acknowledged.append(number)

    with ThreadPoolExecutor() as pool:
        running = pool.submit(run)
        try:
            yield acknowledged
        finally:
            ended.set()
            running.result()


def next_second():
    """Waits until a new second has begun, and returns it in the browser's time zone."""
    second = int(time.time()) + 1
    until("the next second has begun", lambda: second < time.time())
    return local(datetime.fromtimestamp(second))


def choose_target(console, cluster, target):
    console.visit(f"clusters/{cluster}/recovery")
    console.page.get_by_label("Recovery target").fill(target)
    console.page.keyboard.press("Enter")


def test_create_fail_over_under_load_find_the_slow_query_and_backtrack(borealis, console):
    page, name = console.page, "console-shop"
    assert "token" not in page.url
    console.act("Create cluster", {"Name": name}, shows=f"borealis cluster create {name}")
    expect(page.get_by_role("heading", level=1)).to_contain_text(name)
    for zone in "abc":
        expect(page.get_by_role("group", name=f"Zone {zone}").get_by_title("segment of group 0")).to_have_count(2)
    borealis.psql(name, "CREATE TABLE orders (number int)")

    with load(borealis, name) as acknowledged:
        until("the load runs", lambda: acknowledged)
        console.act("Fail over", shows="no commit is lost")
        expect(page.get_by_role("group", name="reader-1")).to_contain_text("Writer")
        before = len(acknowledged)
        until("the new writer commits", lambda: before < len(acknowledged))
        page.get_by_role("link", name="Top queries").click()
        expect(console.card("Top queries").get_by_role("row").nth(1)).to_contain_text(f'pg_sleep(?) AS "{MARKUP}"')
        expect(console.card("Database load")).to_contain_text("PgSleep")
        expect(page.locator("main img")).to_have_count(0)

    target = next_second()
    borealis.psql(name, "DROP TABLE orders")
    choose_target(console, name, target)
    console.act("Backtrack", shows="Later commits disappear")
    assert set(acknowledged) <= set(map(int, borealis.psql(name, "SELECT number FROM orders").split()))


def test_make_a_table_drop_it_and_query_it_as_of_an_earlier_time(borealis, console):
    page, name = console.page, "console-editor"
    console.act("Create cluster", {"Name": name})
    console.button("Connect").click()
    console.button("Show password", console.dialog).click()
    expect(console.dialog).to_contain_text(borealis.json("connection-string", "--cluster", name)["password"])
    console.button("Close", console.dialog).click()

    console.visit(f"clusters/{name}/sql")
    values = f"('=1+1;@a', -1), ('{MARKUP}', 9007199254740993), ('s3://a:b@c', NULL)"
    console.run_sql(f'CREATE TABLE "<t>" (note text, n int8); INSERT INTO "<t>" VALUES {values}')
    expect(console.card("Result 2")).to_contain_text("3 rows changed")
    target = next_second()
    console.run_sql('DROP TABLE "<t>"')

    page.get_by_label("Earlier time").fill(target.replace(" ", "T").removesuffix(":00"))
    console.button("Query that time").click()
    expect(console.card("Session")).to_contain_text("temporary clone")
    page.get_by_label("SQL", exact=True).fill("")
    console.button("Load").click()
    console.card("Schema").get_by_text("public.<t>").click()
    console.button("Insert a query").click()
    page.keyboard.press("Control+Enter")
    expect(console.card("Result 1")).to_contain_text(MARKUP)
    expect(page.locator("main img")).to_have_count(0)
    lines = console.download("CSV for a spreadsheet").splitlines()
    assert lines == ['\ufeff"note","n"', "\"'=1+1;'@a\",-1", f'"{MARKUP}",9007199254740993', '"s3://a:b@c",']
    page.reload()
    expect(page.get_by_label("SQL", exact=True)).to_have_value(re.compile("LIMIT 100"))
    expect(console.card("Session")).to_contain_text("temporary clone")
    console.button("Discard clone").click()
    expect(console.card("Session")).not_to_contain_text("temporary clone")
    assert "as-of" not in borealis.run("cluster", "list")

    console.visit(f"clusters/{name}/parameters")
    console.act("Set parameter", {"Parameter": "work_mem", "Value": "7MB"})
    until("the parameter is applied", lambda: borealis.psql(name, "SHOW work_mem") == "7MB")
    console.visit(f"clusters/{name}/events")
    expect(page.get_by_role("main")).to_contain_text("change parameters work_mem")


def test_a_snapshot_and_an_earlier_time_outlive_their_cluster(borealis, console):
    page, name = console.page, "console-gone"
    borealis.run("cluster", "create", name, "--readers", 0, "--locale", "C")
    borealis.psql(name, "CREATE TABLE t AS SELECT datcollate FROM pg_database WHERE datname = 'postgres'")
    borealis.run("backup", "on", "--cluster", name)
    borealis.run("snapshot", "create", "last", "--cluster", name)
    target = next_second()
    console.visit(f"clusters/{name}/sql")
    page.get_by_label("Earlier time").fill(target.replace(" ", "T").removesuffix(":00"))
    console.button("Query that time").click()
    expect(console.card("Session")).to_contain_text("temporary clone")
    borealis.run("cluster", "stop", name)
    page.get_by_label("Data", exact=True).select_option(name)
    console.run_sql("SELECT 1")
    expect(page.get_by_role("alert")).to_contain_text(f"{name} is stopped")
    borealis.run("cluster", "remove", name, "--yes")

    [clone] = [one["name"] for one in borealis.json("cluster", "list") if "as-of" in one["name"]]
    console.visit(f"clusters/{clone}/sql")
    expect(console.card("Session")).to_contain_text("expires at")
    console.run_sql("TABLE t")
    expect(console.card("Result 1").get_by_role("cell")).to_have_text("C")
    console.visit("backups")
    console.act("Restore last", {"Name": "console-restored"})
    assert borealis.psql("console-restored", "TABLE t") == "C"


def test_every_page_fits_a_phone_and_shows_markup_as_text(console):
    page = console.page
    page.set_viewport_size({"width": 360, "height": 740})
    console.borealis.run("function", "add", "listed", "--url", "http://127.0.0.1:1")
    console.visit("clusters/main/settings")
    expect(console.card("Models, functions and buckets")).to_contain_text("listed")
    console.act("Set tag", {"Key": "console", "Value": f"it's {MARKUP}"})
    console.visit("clusters")
    expect(console.card("All clusters")).to_contain_text(MARKUP)
    for path in ["clusters", "backups", "alarms", "events", "cost", *(f"clusters/main/{tab}" for tab in TABS)]:
        console.visit(path)
        assert page.locator("main img").count() == 0, path
        assert page.get_by_role("alert").filter(has_text="Error:").all_inner_texts() == [], path
        assert page.evaluate("() => document.documentElement.scrollWidth") == 360, path
    console.act("Remove tag", within=page.get_by_role("row").filter(has_text=MARKUP))
    console.borealis.run("function", "remove", "listed")


@pytest.mark.long
def test_every_page_of_mysql_and_mariadb_loads(console, innodb):
    for tab in TABS:
        console.visit(f"clusters/{innodb['DBClusterIdentifier']}/{tab}")
        assert console.page.get_by_role("alert").filter(has_text="Error:").all_inner_texts() == [], tab


@pytest.mark.long
def test_the_keyboard_operates_a_dialog_and_a_refresh_keeps_the_focus(console):
    page = console.page
    page.keyboard.press("Tab")
    for _ in range(2):
        with page.expect_response(lambda response: "ListJobs" in (response.request.post_data or "")):
            expect(console.button("Create cluster")).to_be_focused()
    page.keyboard.press("Enter")
    page.keyboard.type("main")
    expect(console.dialog.get_by_role("alert")).to_contain_text("main")
    expect(console.button("Create cluster", console.dialog)).to_have_count(0)
    page.keyboard.press("Escape")
    expect(console.button("Create cluster")).to_be_focused()
    page.get_by_role("button", name="Dark").press("Enter")
    page.reload()
    expect(page.locator("html")).to_have_css("color-scheme", "dark")
    page.get_by_role("button", name="Sign out").press("Enter")
    expect(page.get_by_role("heading", name="Sign in to Borealis")).to_be_visible()


@pytest.mark.long
def test_backups_snapshots_clones_and_removal(borealis, console):
    name, timeline = "console-source", console.card("Timeline")
    borealis.run("cluster", "create", name, "--readers", 0, "--no-backup")
    console.visit(f"clusters/{name}/recovery")
    console.act("Turn backup on")
    borealis.psql(name, "CREATE TABLE t AS SELECT 1 AS n")
    console.act("Create snapshot", {"Name": "first"})
    borealis.psql(name, "UPDATE t SET n = 2")
    target = next_second()
    borealis.psql(name, "UPDATE t SET n = 3")
    borealis.run("backup", "now", "--cluster", name)
    for title, within, expected in [("Clone", timeline, "2"), ("Restore", timeline, "2"), ("Restore first", None, "1")]:
        choose_target(console, name, target)
        console.act(title, {"Name": "console-copy"}, within)
        assert borealis.psql("console-copy", "SELECT n FROM t") == expected
        console.visit("clusters/console-copy/settings")
        console.act("Stop cluster")
        console.act("Remove cluster", {"to confirm": "console-copy"})
    choose_target(console, name, target)
    console.act("Backtrack")
    console.act("Undo backtrack")
    assert borealis.psql(name, "SELECT n FROM t") == "3"
    console.act("Change retention", {"days": "2"})
    console.act("Remove first", {"to confirm": "first"})
    console.act("Turn backup off")
    expect(console.card("Continuous backup")).to_contain_text("not backed up")


@pytest.mark.long
def test_instances_settings_and_alarms(borealis, console):
    name = "console-settings"
    borealis.run("cluster", "create", name, "--readers", 0)
    console.visit(f"clusters/{name}/overview")
    console.act("Add reader")
    console.act("Restart reader-1")
    console.act("Remove reader-1")
    console.visit(f"clusters/{name}/alarms")
    console.act("Set alarm", {"Name": MARKUP, "Threshold": "90"})
    for title in ["Mute alarm", "Unmute alarm", "Remove alarm"]:
        console.act(title, within=console.page.get_by_role("row").filter(has_text=MARKUP))
    console.visit(f"clusters/{name}/settings")
    for key, label, text, stored in [
        ("retention", "Minutes", "120", "2h"),
        ("cache-disk", "MiB", "64", "64MiB"),
        ("endpoint-allow", "Networks", "inherit, 10.0.0.0/24", "10.0.0.0/24"),
    ]:
        console.act(f"Change {key}", {label: text})
        assert stored in borealis.run("config", "get", key, "--cluster", name)
    console.act("Turn protection on")
    console.act("Stop cluster")
    expect(console.button("Start cluster")).to_be_visible()
    expect(console.button("Remove cluster")).to_be_disabled()
    console.act("Turn protection off")
    console.act("Start cluster")
    assert borealis.psql(name, "SELECT 1") == "1"


@pytest.mark.long
def test_capacity_a_pause_and_autoscaling(borealis, console):
    name, page, capacity = "console-serverless", console.page, console.card("Serverless capacity")
    borealis.run("cluster", "create", name, "--readers", 0)
    console.visit(f"clusters/{name}/scaling")
    console.begin("Set capacity", {"Minimum": "8", "Maximum": "2"})
    expect(console.dialog.get_by_role("alert")).to_contain_text("above the maximum")
    page.keyboard.press("Escape")

    with subprocess.Popen(borealis.command("sql", "--cluster", name), stdin=subprocess.PIPE, text=True) as pinned:
        print("CREATE TEMPORARY TABLE t ();", file=pinned.stdin, flush=True)
        console.act("Set capacity", {"Maximum": "0.5", "Idle": "3"}, shows="0.5-0.5 --pause-after 3s")
        expect(capacity.get_by_text("kept awake")).to_contain_text("pinned")
        expect(console.card("Capacity in ACU")).to_contain_text("Writer")
        console.act("Set autoscaling", {"connections": "50", "scale-out": "0"}, shows="1-3 --cpu 60 --connections 50")
        expect(console.card("Reader autoscaling")).to_contain_text("added reader-1")
        tracking = borealis.json("reader", "autoscale", "--cluster", name)["policy"]["connections"]
        assert tracking | {"target": 50, "scale_out_cooldown_seconds": 0, "scale_in_cooldown_seconds": 300} == tracking
        console.act("Turn autoscaling off")
        expect(console.card("Reader autoscaling")).to_contain_text("only on request")
        console.visit(f"clusters/{name}/overview")
        writer = page.get_by_role("group", name="instance-1")
        expect(writer).to_contain_text("0.5 ACU")
    expect(writer).to_contain_text(re.compile("Auto.paused.* 0 ACU"))

    page.set_viewport_size({"width": 360, "height": 740})
    for tab in TABS:
        console.visit(f"clusters/{name}/{tab}")
        assert page.get_by_role("alert").all_inner_texts() == [], tab
        assert page.evaluate("() => document.documentElement.scrollWidth") == 360, tab
        assert borealis.json("capacity", "--cluster", name)["is_paused"], tab
    console.visit(f"clusters/{name}/cost")
    expect(page.locator(".figures")).to_contain_text(re.compile("ACU-seconds[1-9]"))
    console.visit(f"clusters/{name}/scaling")
    console.act("Turn serverless off")
    expect(capacity).to_contain_text("fixed sizes")


@pytest.mark.long
def test_the_topology_follows_a_failed_zone(borealis, console):
    console.visit("clusters/main/overview")
    excluded = console.page.get_by_role("group", name="Zone b").get_by_title("group 0, out of the quorum")
    borealis.run("az", "fail", "b")
    try:
        expect(excluded).to_have_count(2)
        console.act("Start storage-3")
    finally:
        borealis.run("az", "restore", "b")
    expect(excluded).to_have_count(0)


@pytest.mark.long
def test_a_session_and_a_job_survive_a_kill_of_the_api_process(borealis, console):
    name = "console-killed"
    console.begin("Create cluster", {"Name": name})
    console.button("Create cluster", console.dialog).click()
    until("the job has begun", lambda: any(job["cluster"] == name for job in borealis.json("jobs")))
    borealis.run("kill", "api")
    expect(console.dialog.filter(has_text="Working…")).to_be_hidden()
    console.page.keyboard.press("Escape")
    console.visit("clusters")
    expect(console.page.get_by_role("row").filter(has_text=name)).to_contain_text("Available")
    expect(console.page.get_by_text(f"In progress: create {name}")).to_be_hidden()
    assert borealis.psql(name, "SELECT 1") == "1"
    console.errors[:] = [error for error in console.errors if "net::ERR_" not in error]


@pytest.mark.long
def test_a_read_only_window_has_no_actions_and_ends_with_its_key(borealis, console):
    borealis.run("key", "add", "console-window", "--read-only")
    console.sign_in("--key", "console-window")
    expect(console.button("Create cluster")).to_be_disabled()
    borealis.run("key", "remove", "console-window", "--yes")
    expect(console.page.get_by_role("heading", name="Sign in to Borealis")).to_be_visible()
    console.errors[:] = [error for error in console.errors if "status of 401" not in error]
