"""A master key in moto's KMS server."""

import contextlib
import os
import signal
import socket
import subprocess
import sys

import boto3
import pytest
import test_moto
from installation import Installation, free_port, until


@pytest.fixture
def server(monkeypatch):
    """The server's process. The environment has its address, and no other AWS setting."""

    def listens():
        with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
            return True

    test_moto.install()
    port = free_port()
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_ENDPOINT_URL_KMS", f"http://127.0.0.1:{port}")
    monkeypatch.setenv("AWS_REGION", "eu-central-1")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "testing")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "secret-of-the-key-service")
    command = [sys.executable, "-m", "moto.server", "--host", "127.0.0.1", "--port", str(port)]
    with subprocess.Popen(command, env=os.environ | {"PYTHONPATH": str(test_moto.FOLDER / "lib")}) as process:
        try:
            until("moto listens", listens)
            yield process
        finally:
            process.kill()


@pytest.mark.long
def test_without_kms_a_running_cluster_continues_and_a_starting_one_waits(server):
    def output(*arguments, env=None):
        done = subprocess.run(borealis.command(*arguments), capture_output=True, text=True, env=env)
        return done.stdout + done.stderr

    kms = boto3.Session().client("kms", endpoint_url=os.environ["AWS_ENDPOINT_URL_KMS"], region_name="eu-central-1")
    first, second = (kms.create_key()["KeyMetadata"] for _ in range(2))
    kms.create_alias(AliasName="alias/shop", TargetKeyId=first["KeyId"])
    with Installation.running("--key", "awskms:alias/shop") as borealis:
        assert "NotFoundException" in output("encryption", "rotate", "--key", "awskms:alias/absent")
        # The variables for the API of Borealis are ignored. The loopback endpoint is named all the same.
        alias = ["--key", "awskms:alias/shop", "--key-endpoint", kms.meta.endpoint_url]
        assert "no valid region" in output("encryption", "rotate", *alias, env=borealis.environment)
        kms.delete_alias(AliasName="alias/shop")
        kms.create_alias(AliasName="alias/shop", TargetKeyId=second["KeyId"])

        server.send_signal(signal.SIGSTOP)
        borealis.run("failover", "--yes")
        borealis.psql("main", "CREATE TABLE kept AS SELECT 'kept ' || 42")
        borealis.run("down")
        assert "no response within 10 s" in output("up")
        server.send_signal(signal.SIGCONT)
        until("the cluster starts by itself", lambda: "kept 42" in output("psql", "--", "-c", "TABLE kept"))

        assert borealis.json("encryption", "rotate", "--key", f"awskms:{second['Arn']}")["state"] == "encrypted"
        search = ["grep", "-rlF", os.environ["AWS_SECRET_ACCESS_KEY"], borealis.directory]
        assert not subprocess.run(search, capture_output=True).stdout
        server.kill()
        borealis.run("down")
        assert "Connection refused" in output("up")
