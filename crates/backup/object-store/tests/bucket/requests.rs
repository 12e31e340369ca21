//! What is sent, and what each response means.

use std::time::Duration;

use object_store::{Access, Creation, Encryption, Links, Patience, Patient, Route, Store, Trouble};

use crate::server::{Server, bucket, ok, refusal, response};

#[test]
fn released_settings_keep_their_form_and_their_object_names() {
    let server = Server::start(&[ok("")]);
    let stored = serde_json::json!({
        "endpoint": server.url, "region": null, "path_style": null, "authorities": null,
        "credentials": {"key": "k", "secret": "s", "token": null},
    });
    let access: Access = serde_json::from_value(stored.clone()).unwrap();
    assert_eq!(serde_json::to_value(&access).unwrap(), stored);
    assert_eq!(bucket(&access).create("data/a-1_.2e", &"x".into()), Ok(Creation::Made));
    server.assert_last_request_has("PUT /backups/shop/data/a-1_.2e HTTP");
    server.assert_last_request_has("if-none-match: *");
    assert!(!server.requests()[0].contains("checksum"));
}

#[test]
fn uploads_carry_a_checksum_and_require_the_requested_encryption() {
    for (encryption, name, key) in [
        (Encryption::Aes256, "AES256", None),
        (Encryption::Kms { key: None }, "aws:kms", None),
        (
            Encryption::Kms {
                key: Some("alias/k".into()),
            },
            "aws:kms",
            Some("kms-key-id: alias/k"),
        ),
    ] {
        let header = format!("x-amz-server-side-encryption: {name}");
        let server = Server::start(&[response(200, &["etag: 1", &header], ""), ok("")]);
        let store = bucket(&Access {
            checksums: true,
            encryption: Some(encryption),
            ..server.access()
        });
        assert_eq!(store.create("data/1", &"abc".into()), Ok(Creation::Made));
        server.assert_last_request_has("x-amz-checksum-sha256: ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=");
        key.into_iter()
            .chain([&*header])
            .for_each(|header| server.assert_last_request_has(header));
        assert!(
            store
                .create("data/2", &"abc".into())
                .unwrap_err()
                .what
                .contains("did not confirm")
        );
    }
}

#[test]
fn neither_a_maintenance_page_nor_a_missing_bucket_is_an_empty_store() {
    let page = |headers| response(200, headers, "<html>Back soon</html>");
    for (response, trouble) in [
        (page(&["content-type: text/html"]), Trouble::Away),
        (page(&["content-type: text/html", "etag: 1"]), Trouble::Away),
        (refusal(404, "NoSuchBucket", ""), Trouble::NoPlace),
        (response(404, &[], "not found"), Trouble::NoPlace),
        (refusal(409, "ConditionalRequestConflict", ""), Trouble::Busy),
    ] {
        let store = bucket(&Server::start(&[response]).access());
        let errors = [
            store.create("data/1", &"x".into()).unwrap_err(),
            store.get("data/1").unwrap_err(),
            store.get_range("data/1", 1..3).unwrap_err(),
            store.list("data").unwrap_err(),
            store.remove("data/1").unwrap_err(),
        ];
        assert_eq!(errors.map(|error| error.trouble), [trouble; 5]);
    }
}

#[test]
fn refusals_name_their_cause_and_no_credentials() {
    for (response, cause) in [
        (
            response(301, &["x-amz-bucket-region: eu-central-1"], ""),
            "region eu-central-1",
        ),
        (
            response(
                400,
                &[],
                "<Code>AuthorizationHeaderMalformed</Code><Region>r-1</Region>",
            ),
            "region r-1",
        ),
        (refusal(501, "NotImplemented", ""), "conditional writes"),
        (refusal(501, "NotImplemented", "KMS is not configured"), "--sse"),
        (refusal(403, "InvalidObjectState", ""), "storage class"),
        (refusal(403, "RequestTimeTooSkewed", ""), "clocks"),
        (refusal(400, "ExpiredToken", ""), "--credential-source"),
        (
            refusal(400, "InvalidRequest", "Object Lock needs x-amz-checksum-"),
            "--checksums on",
        ),
        (
            refusal(400, "InvalidArgument", "Unsupported header x-amz-checksum-sha256"),
            "--checksums off",
        ),
    ] {
        let server = Server::start(&[response]);
        let error = Patient::new(bucket(&server.access()), Patience::DAEMON)
            .create("data/1", &"x".into())
            .unwrap_err();
        let text = format!("{error} {}", error.hint());
        assert!(text.contains(cause) && !text.contains("hush"), "{text}");
        assert_eq!(server.requests().len(), 1, "{text}");
    }
}

#[test]
fn ranges_are_read_from_buckets_and_links_however_the_server_answers() {
    for (response, expected) in [
        (response(206, &["content-range: bytes 2-4/9"], "cde"), Some("cde")),
        (response(206, &[], "cd"), Some("cd")),
        (ok("abcdefghi"), Some("cde")),
        (ok("ab"), Some("")),
        (refusal(416, "InvalidRange", ""), Some("")),
        (refusal(404, "NoSuchKey", ""), None),
    ] {
        let server = Server::start(&[response]);
        let bucket = bucket(&server.access());
        let links = Links::new("data/1", &bucket.link("data/1", 60).unwrap(), Route::default()).unwrap();
        for store in [&bucket as &dyn Store, &links] {
            assert_eq!(store.get_range("data/1", 2..5), Ok(expected.map(Into::into)));
            server.assert_last_request_has("range: bytes=2-4");
        }
    }
}

#[test]
fn a_listing_is_complete_or_fails() {
    let page = |key, rest| {
        ok(&format!(
            "<ListBucketResult><Contents><Key>shop/data/{key}</Key></Contents>{rest}</ListBucketResult>"
        ))
    };
    let next = "<IsTruncated>true</IsTruncated><NextContinuationToken>a&amp;b</NextContinuationToken>";
    let server = Server::start(&[
        page("", next),
        page("1", next),
        page("2", ""),
        page("1", "<IsTruncated>true</IsTruncated>"),
    ]);
    let store = bucket(&server.access());
    assert_eq!(store.list("data").unwrap(), ["data/1", "data/2"]);
    server.assert_last_request_has("continuation-token=a%26b");
    assert!(store.list("data").unwrap_err().what.contains("truncated"));
}

#[test]
fn throttling_and_lost_responses_are_retried() {
    let mut script = vec![refusal(503, "SlowDown", ""); 6];
    script.extend([ok("x"), String::new(), ok("x")]);
    let patience = Patience {
        timeout: Duration::from_secs(300),
        ..Patience::DAEMON
    };
    let store = Patient::new(bucket(&Server::start(&script).access()), patience);
    assert_eq!(store.get("data/1"), Ok(Some("x".into())));
    assert_eq!(store.create("data/2", &"x".into()), Ok(Creation::Exists));
}
