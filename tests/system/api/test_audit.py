"""The audit log of the API and the console."""

import json

from console import Console, chromium
from installation import refused, until
from playwright.sync_api import expect


def wait_for_entry(borealis, **fields):
    def is_recorded():
        entries = borealis.json("audit", "--kind", "operation")["entries"]
        return any(fields.items() <= entry.items() and entry["client"] == "127.0.0.1" for entry in entries)

    until(f"{fields} is recorded", is_recorded)


def test_reads_of_secrets_and_refusals_are_recorded_without_secrets(borealis, read_only):
    key = borealis.json("key", "add", "audited")
    key_id, secret = key["access_key_id"], key["secret_access_key"]
    secrets = borealis.client("secretsmanager", key_id, secret)
    secrets.create_secret(Name="audited", SecretString="hush")
    secrets.get_secret_value(SecretId="audited")
    with refused("AccessDeniedException"):
        read_only("secretsmanager").get_secret_value(SecretId="audited")
    with refused("SignatureDoesNotMatch"):
        borealis.client("rds", key_id, "wrong").describe_db_clusters()
    with refused("InvalidClientTokenId"):
        borealis.client("rds", "hush", key_id).describe_db_clusters()
    secrets.delete_secret(SecretId="audited", ForceDeleteWithoutRecovery=True)
    borealis.run("key", "remove", "audited")

    wait_for_entry(borealis, action="GetSecretValue", object="audited", user="audited", outcome="succeeded")
    wait_for_entry(borealis, action="GetSecretValue", user="read-only", outcome="refused")
    wait_for_entry(borealis, user="audited", detail="SignatureDoesNotMatch")
    wait_for_entry(borealis, user=None, detail="InvalidClientTokenId")
    text = borealis.run("audit")
    assert "hush" not in text
    assert secret not in text


def test_the_log_file_has_only_the_entries_of_its_cluster(borealis, rds, postgresql):
    borealis.psql("main", "SELECT 1")
    borealis.psql("pg", "SELECT 1")
    [file] = rds.describe_db_log_files(DBInstanceIdentifier="pg-1", FilenameContains="audit")["DescribeDBLogFiles"]
    pages = rds.get_paginator("download_db_log_file_portion").paginate(
        DBInstanceIdentifier="pg-1", LogFileName=file["LogFileName"], Marker="0", NumberOfLines=3
    )
    entries = [json.loads(line) for line in pages.build_full_result()["LogFileData"].splitlines()]
    assert {entry["cluster"] for entry in entries} == {"pg"}
    assert len({entry["sequence"] for entry in entries}) == len(entries) > 3


def test_the_console_shows_and_verifies_the_log(borealis):
    with chromium() as browser:
        console = Console(browser, borealis)
        console.sign_in()
        wait_for_entry(borealis, action="SignIn", method="console")
        console.visit("audit")
        expect(console.card("Entries")).to_contain_text("SignIn")
        console.button("Verify").click()
        expect(console.card("Last verification")).to_contain_text("Intact")
        assert console.errors == []
