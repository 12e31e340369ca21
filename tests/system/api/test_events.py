"""Events, their subscriptions, and log files."""

import json
import ssl

import pytest
from installation import Installation, refused, until
from receiver import receiving


def kinds(receiver):
    return [message["Event Kind"] for message in receiver.messages]


def test_events_are_filtered_by_source_and_category(rds, postgresql):
    query = {"SourceType": "db-instance", "SourceIdentifier": "pg-1", "EventCategories": ["creation"]}
    [event] = rds.describe_events(**query, Duration=1440)["Events"]
    assert event["SourceArn"].endswith(":db:pg-1")
    assert rds.describe_events(**query, EndTime=postgresql["ClusterCreateTime"])["Events"] == []
    [listed] = rds.describe_event_categories(SourceType="db-instance")["EventCategoriesMapList"]
    assert "creation" in listed["EventCategories"]
    with refused("InvalidParameterCombination"):
        rds.describe_events(SourceIdentifier="pg")


def test_a_topic_delivers_the_chosen_events(borealis, rds, postgresql, receiver, read_only):
    sns, name = borealis.client("sns"), {"SubscriptionName": "changes"}
    topic = sns.create_topic(Name="changes")["TopicArn"]
    subscriber = sns.subscribe(TopicArn=topic, Protocol="http", Endpoint=f"{receiver.url}?hidden")["SubscriptionArn"]
    assert "hidden" in str(sns.list_subscriptions_by_topic(TopicArn=topic))
    assert "hidden" not in str(read_only("sns").get_subscription_attributes(SubscriptionArn=subscriber))
    tags = [{"Key": "team", "Value": "ops"}]
    request = name | {"SnsTopicArn": topic, "SourceType": "db-cluster", "SourceIds": ["main"], "Tags": tags}
    for code, fault in [
        ("SNSTopicArnNotFound", {"SnsTopicArn": f"{topic}-absent"}),
        ("InvalidParameterValue", {"SnsTopicArn": "not a URL"}),
        ("SourceNotFound", {"SourceIds": ["absent"]}),
        ("SubscriptionCategoryNotFound", {"EventCategories": ["weather"]}),
    ]:
        with refused(code):
            rds.create_event_subscription(**request | fault)
    created = rds.create_event_subscription(**request, EventCategories=["backtrack"])["EventSubscription"]
    assert rds.list_tags_for_resource(ResourceName=created["EventSubscriptionArn"])["TagList"] == tags
    with refused("SubscriptionAlreadyExist"):
        rds.create_event_subscription(**request)
    rds.add_source_identifier_to_subscription(**name, SourceIdentifier="pg")
    rds.remove_source_identifier_from_subscription(**name, SourceIdentifier="main")
    rds.modify_event_subscription(**name, EventCategories=["configuration change"])

    for cluster in ("main", "pg"):
        borealis.run("reload", "--cluster", cluster)
    [envelope] = until("the event arrives", lambda: receiver.messages)
    assert (envelope["Type"], envelope["TopicArn"]) == ("Notification", topic)
    assert json.loads(envelope["Message"])["Source ARN"] == postgresql["DBClusterArn"]
    sns.set_subscription_attributes(
        SubscriptionArn=subscriber, AttributeName="RawMessageDelivery", AttributeValue="true"
    )
    borealis.run("reload", "--cluster", "pg")
    assert until("the next event arrives", lambda: receiver.messages[1:])[0]["Source ID"] == "pg"

    rds.delete_event_subscription(**name)
    with refused("SubscriptionNotFound"):
        rds.describe_event_subscriptions(**name)
    sns.unsubscribe(SubscriptionArn=subscriber)
    sns.delete_topic(TopicArn=topic)
    assert {"TopicArn": topic} not in sns.list_topics()["Topics"]


def test_a_failure_is_retried_but_a_redirect_is_not_followed(borealis, rds, receiver):
    url = receiver.url.replace("//", "//me:concealed@") + "?concealed"
    receiver.status = 503
    borealis.run("subscription", "add", "retried", url, "--dry-run")
    borealis.run("subscription", "add", "retried", url, "--source", "main", "--category", "configuration-change")
    borealis.run("reload")
    assert until("an attempt fails", lambda: receiver.attempts)[0].headers["Authorization"].startswith("Basic ")
    receiver.status = 307
    until("the retry is rejected", lambda: "discard: the receiver responded with 307" in borealis.run("logs", "api"))
    assert {attempt.path for attempt in receiver.attempts} == {"/hook?concealed"}
    shown = [borealis.json("subscription", "list"), borealis.run("events"), borealis.run("logs", "api")]
    assert "concealed" not in str([shown, rds.describe_event_subscriptions()])
    borealis.run("subscription", "remove", "retried")


def test_a_log_is_downloaded_in_portions(borealis, rds, postgresql, read_only):
    name = rds.describe_db_log_files(DBInstanceIdentifier="pg-1")["DescribeDBLogFiles"][0]["LogFileName"]
    log = {"DBInstanceIdentifier": "pg-1", "LogFileName": name}
    end = rds.download_db_log_file_portion(**log, NumberOfLines=1)
    assert end["LogFileData"].count("\n") == 1
    borealis.psql("pg", "DO $$ BEGIN RAISE LOG '<b>noted</b>'; END $$")
    until(
        "it is logged",
        lambda: "<b>noted</b>" in rds.download_db_log_file_portion(**log, Marker=end["Marker"])["LogFileData"],
    )
    whole = borealis.run("logs", "writer", "--cluster", "pg")
    pages = rds.get_paginator("download_db_log_file_portion").paginate(**log, Marker="0", NumberOfLines=20)
    assert pages.build_full_result()["LogFileData"].startswith(whole)
    with refused("DBLogFileNotFoundFault"):
        rds.download_db_log_file_portion(**log | {"LogFileName": "../cluster.json"})
    with refused("AccessDenied"):
        read_only("rds").download_db_log_file_portion(**log)


@pytest.mark.long
def test_queued_events_survive_a_crash_and_need_a_trusted_certificate(monkeypatch, receiver):
    with Installation.running() as own:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(own.directory / "tls/server.crt", own.directory / "tls/server.key")
        with receiving(tls=tls) as secure:
            for name, url in [("plain", receiver.url), ("secure", secure.url), ("off", receiver.url)]:
                own.run("subscription", "add", name, url, "--category", "failover,configuration-change")
            own.run("subscription", "disable", "off")
            receiver.status = 500
            own.run("reload")
            until("an attempt fails", lambda: receiver.attempts)
            own.kill_api()
            own.run("kill", "writer")
            receiver.status = 200
            until("the failover is reported", lambda: "writer-changed" in kinds(receiver))
            assert (kinds(receiver), secure.attempts) == (["reload-settings", "writer-changed"], [])

            own.run("down")
            monkeypatch.setenv("SSL_CERT_FILE", own.ca_bundle)
            own.run("up")
            until("both arrive over HTTPS", lambda: kinds(secure)[:2] == kinds(receiver)[:2])
