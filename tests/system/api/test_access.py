"""Signatures, access keys and malformed requests. A refused request changes nothing."""

import base64
import datetime
import http.client
import re
import socket
import ssl
import subprocess
import urllib.parse
from unittest import mock

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from installation import Installation, free_port, refused, until

MAIN = "arn:aws:rds:us-east-2:123456789012:cluster:main"
ADD_TAGS = f"Action=AddTagsToResource&Version=2014-10-31&ResourceName={MAIN}"
ADD_TAG = f"{ADD_TAGS}&Tags.Tag.1.Key=access&Tags.Tag.1.Value=granted"


@pytest.fixture(autouse=True)
def nothing_changes(borealis):
    before = borealis.json("tag")
    yield
    assert borealis.json("tag") == before


def signed(borealis, body, headers=None, age_minutes=0):
    request = AWSRequest("POST", borealis.url, data=body, headers=headers)
    key = Credentials(borealis.environment["AWS_ACCESS_KEY_ID"], borealis.environment["AWS_SECRET_ACCESS_KEY"])
    then = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=age_minutes)
    with mock.patch("botocore.auth.get_current_datetime", return_value=then):
        SigV4Auth(key, "rds", "us-east-1").add_auth(request)
    return dict(request.headers)


def send(borealis, body, headers, path="/"):
    """Returns the status, and the error code if there is one."""
    tls = ssl.create_default_context(cafile=borealis.ca_bundle)
    connection = http.client.HTTPSConnection(urllib.parse.urlsplit(borealis.url).netloc, context=tls)
    connection.request("POST" if body else "GET", path, body, headers)
    with connection.getresponse() as response:
        code = re.search("<Code>(.*)</Code>", response.read().decode())
    connection.close()
    return response.status, code and code[1]


def test_the_request_that_the_other_tests_spoil_is_accepted(borealis):
    assert send(borealis, ADD_TAG, signed(borealis, ADD_TAG, {"Origin": borealis.url}, age_minutes=5)) == (200, None)
    assert borealis.json("tag")["access"] == "granted"
    borealis.run("tag", "--remove", "access")


def test_missing_wrong_and_expired_signatures_are_refused(borealis):
    assert send(borealis, ADD_TAG, {}) == (403, "MissingAuthenticationToken")
    assert send(borealis, ADD_TAG, {"Authorization": "Bearer a"}) == (400, "IncompleteSignature")
    assert send(borealis, ADD_TAG, signed(borealis, "Action=DescribeDBClusters")) == (403, "SignatureDoesNotMatch")
    for minutes in (20, -20):
        assert send(borealis, ADD_TAG, signed(borealis, ADD_TAG, age_minutes=minutes)) == (400, "RequestExpired")
    with refused("SignatureDoesNotMatch"):
        borealis.client("secretsmanager", secret="wrong").list_secrets()


def test_a_read_only_key_reads_until_it_is_revoked(borealis):
    key = borealis.json("key", "add", "auditor", "--read-only")
    credentials = key["access_key_id"], key["secret_access_key"]
    assert borealis.client("sts", *credentials).get_caller_identity()["Arn"].endswith(":user/auditor")
    rds = borealis.client("rds", *credentials)
    rds.list_tags_for_resource(ResourceName=MAIN)
    with refused("AccessDenied", "read-only"):
        rds.add_tags_to_resource(ResourceName=MAIN, Tags=[{"Key": "access", "Value": "granted"}])

    def scrape(secret):
        basic = base64.b64encode(f"{credentials[0]}:{secret}".encode()).decode()
        return send(borealis, None, {"Authorization": f"Basic {basic}"}, "/metrics")[0]

    assert (scrape(credentials[1]), scrape("wrong")) == (200, 401)
    assert credentials[1] not in borealis.run("key", "list", "--json") + borealis.run("events") + borealis.run(
        "logs", "api"
    )
    borealis.run("key", "remove", "auditor")
    with refused("InvalidClientTokenId"):
        rds.list_tags_for_resource(ResourceName=MAIN)
    assert scrape(credentials[1]) == 401


def test_a_body_of_10_mb_is_refused(borealis):
    body = ADD_TAG + "&" * 10_000_000
    assert send(borealis, body, signed(borealis, body)) == (413, "RequestEntityTooLarge")
    assert send(borealis, body, {}) == (403, "MissingAuthenticationToken")
    assert send(borealis, body, {}, "/console/") == (413, None)


def test_malformed_lists_are_refused(borealis):
    for tags in [
        "Tags=a",
        "Tags.Tag=a",
        "Tags.Tag.1=a",
        "Tags.1.Key=a",
        "Tags.Tag.0.Key=a",
        "Tags.Tag.01.Key=a",
        "Tags.Tag.-1.Key=a",
        "Tags.Tag.99999999999999999999.Key=a",
        "Tags.Tag.1.Key=a&Tags.Tag.3.Key=b",
        "Tags.Tag.1.Key=a&Tags.Tag.1.Key=b",
        "Tags.Tag.1.Key=a&Tags.member.1.Key=b",
        "Tags.Tag.1.Name=a",
        "Tags.Tag.1.Key=%FF",
        "Tags" + ".Tag.1" * 100_000 + "=a",
        "&".join(f"Tags.Tag.{number}.Key=a" for number in range(1, 10_000)),
    ]:
        body = f"{ADD_TAGS}&{tags}"
        assert send(borealis, body, signed(borealis, body)) == (400, "MalformedQueryString"), tags[:60]


def test_foreign_origins_and_hosts_are_refused(borealis):
    for headers in [
        {"Origin": "https://shop.example"},
        {"Origin": "https://127.0.0.1:1"},
        {"Origin": "null"},
        {"Host": "shop.example"},
        {"Host": "shop.example", "Origin": "https://shop.example"},
    ]:
        assert send(borealis, ADD_TAG, signed(borealis, ADD_TAG, headers)) == (403, None)
        assert send(borealis, None, headers, "/console/") == (403, None)


def test_what_borealis_lacks_is_refused(borealis, rds):
    with refused("UnsupportedOperation", "PurchaseReservedDBInstancesOffering"):
        rds.purchase_reserved_db_instances_offering(ReservedDBInstancesOfferingId="a")
    with refused("UnsupportedOperation", "only these services"):
        borealis.client("kms").list_keys()


@pytest.mark.long
def test_the_api_keeps_its_address_and_follows_its_settings():
    with Installation.running("--readers", 0) as own, socket.create_server(("127.0.0.1", 0)) as taken:
        own.expect_restart("api")
        before = own.json("status")["api"]
        own.run("kill", "api")
        until("the API is back", lambda: (api := own.json("status")["api"])["url"] and api["pid"] != before["pid"])
        assert own.aws("sts", "get-caller-identity")["UserId"] == "admin"

        own.run("config", "set", "api-port", taken.getsockname()[1])
        own.run("down")
        own.run("up")
        failed = subprocess.run(own.command("api", "environment"), capture_output=True, text=True)
        assert failed.returncode == 1 and "api-port" in own.run("logs", "api")
        assert "the API process" in own.json("status")["health"]["reasons"][0]

        port = free_port()
        own.run("config", "set", "api-port", port)
        own.run("config", "set", "api-region", "us-east-1")
        own.run("restart", "api")
        own.read_environment()
        assert own.url == f"https://127.0.0.1:{port}"
        assert ":us-east-1:" in own.aws("rds", "describe-db-clusters")["DBClusters"][0]["DBClusterArn"]
