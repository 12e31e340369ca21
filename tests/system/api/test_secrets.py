"""Secrets Manager."""

import json

import pytest
from installation import refused


@pytest.fixture
def secrets(borealis):
    return borealis.client("secretsmanager")


def test_versions_follow_their_labels(secrets):
    request = {"Name": "app/versions", "SecretString": "one", "ClientRequestToken": "1" * 32}
    secret = {"SecretId": secrets.create_secret(**request)["ARN"]}
    assert secrets.create_secret(**request)["ARN"] == secret["SecretId"]
    with refused("ResourceExistsException"):
        secrets.create_secret(**request | {"SecretString": "other"})
    second = secrets.update_secret(**secret, SecretBinary=b"\0two")["VersionId"]
    third = secrets.put_secret_value(**secret, SecretString="three", VersionStages=["AWSPENDING"])["VersionId"]
    assert secrets.get_secret_value(SecretId="app/versions")["SecretBinary"] == b"\0two"
    assert secrets.get_secret_value(**secret, VersionStage="AWSPREVIOUS")["SecretString"] == "one"

    move = secret | {"VersionStage": "AWSCURRENT", "MoveToVersionId": third}
    with refused("InvalidParameterException", "RemoveFromVersionId"):
        secrets.update_secret_version_stage(**move)
    secrets.update_secret_version_stage(**move, RemoveFromVersionId=second)
    with refused("InvalidParameterException", "4096"):
        secrets.put_secret_value(**secret, SecretString="a" * 4097)
    with refused("LimitExceededException"):
        secrets.put_secret_value(**secret, SecretString="four", VersionStages=list("abc"))
    stages = {second: ["AWSPREVIOUS"], third: ["AWSCURRENT", "AWSPENDING"]}
    assert secrets.describe_secret(**secret)["VersionIdsToStages"] == stages
    assert len(secrets.list_secret_version_ids(**secret)["Versions"]) == 2
    secrets.delete_secret(**secret, ForceDeleteWithoutRecovery=True)


def test_a_deleted_secret_can_be_restored_until_it_is_erased(secrets):
    def listed(**options):
        found = secrets.list_secrets(Filters=[{"Key": "tag-value", "Values": ["<b"]}], **options)
        return [secret["Name"] for secret in found["SecretList"]]

    arn = secrets.create_secret(Name="deleted", SecretString="value", Tags=[{"Key": "team", "Value": "<b>"}])["ARN"]
    secrets.delete_secret(SecretId=arn, RecoveryWindowInDays=7)
    assert (listed(), listed(IncludePlannedDeletion=True)) == ([], ["deleted"])
    with refused("InvalidRequestException", "marked for deletion"):
        secrets.get_secret_value(SecretId=arn)
    secrets.restore_secret(SecretId=arn)
    assert secrets.get_secret_value(SecretId=arn)["SecretString"] == "value"
    secrets.untag_resource(SecretId=arn, TagKeys=["team", "absent"])
    assert listed() == []

    secrets.delete_secret(SecretId=arn, ForceDeleteWithoutRecovery=True)
    secrets.create_secret(Name="deleted", SecretString="another")
    with refused("ResourceNotFoundException"):
        secrets.get_secret_value(SecretId=arn)
    secrets.delete_secret(SecretId="deleted", ForceDeleteWithoutRecovery=True)


def test_a_master_secret_is_protected(secrets, postgresql, read_only):
    secret = {"SecretId": postgresql["MasterUserSecret"]["SecretArn"]}
    password = json.loads(secrets.get_secret_value(**secret)["SecretString"])["password"]
    with refused("InvalidRequestException", "managed by RDS"):
        secrets.put_secret_value(**secret, SecretString="{}")
    with refused("InvalidRequestException", "managed by RDS"):
        secrets.delete_secret(**secret)
    auditor = read_only("secretsmanager")
    assert password not in str([auditor.describe_secret(**secret), auditor.list_secrets()])
    with refused("AccessDeniedException"):
        auditor.get_secret_value(**secret)
