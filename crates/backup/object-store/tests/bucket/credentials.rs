//! Which credentials sign a request, and when they are renewed.

use object_store::{Access, Bucket, CredentialSource, Proxy, Store};

use crate::server::{Server, bucket, ok, refusal, write_file};

/// The first key has expired when it is issued, so the second request renews it and the third does not.
const KEYS: [(&str, &str); 2] = [("first", "2001-01-01T00:00:00Z"), ("second", "2200-01-01T00:00:00Z")];

fn as_json((key, expiration): (&str, &str)) -> String {
    ok(&format!(
        r#"{{"AccessKeyId": "{key}", "SecretAccessKey": "s", "Token": "{key}", "Expiration": "{expiration}"}}"#
    ))
}

fn with_source(server: &Server, source: CredentialSource) -> Access {
    Access {
        credentials: None,
        credential_source: Some(source),
        ..server.access()
    }
}

fn check_renewal(source: CredentialSource, before_request: impl Fn(&str)) {
    let server = Server::start(&[ok("x")]);
    let store = bucket(&with_source(&server, source));
    for key in ["first", "second", "second"] {
        before_request(key);
        store.get("data/1").unwrap();
        server.assert_last_request_has(&format!("Credential={key}/"));
        server.assert_last_request_has(&format!("x-amz-security-token: {key}"));
    }
}

#[test]
fn missing_or_malformed_credentials_are_refused_before_any_request() {
    let server = Server::start(&[ok("")]);
    let mut access = server.access();
    access.credentials.as_mut().unwrap().token = Some("a\nb".into());
    assert!(bucket(&access).get("data/1").unwrap_err().what.contains("line break"));
    access.credentials = None;
    assert!(Bucket::new("backups", "", &access).is_err_and(|error| error.what.contains("needs credentials")));
    assert!(server.requests().is_empty());
}

#[test]
fn a_file_is_read_again() {
    let (path, profile) = (write_file("keys", ""), "backup".to_owned());
    check_renewal(CredentialSource::File { path, profile }, |key| {
        write_file(
            "keys",
            &format!("[backup]\naws_access_key_id={key}\naws_secret_access_key=s\naws_session_token={key}"),
        );
    });
}

#[test]
fn an_instance_role_is_renewed() {
    let service = Server::start(&KEYS.map(|key| [ok("session"), ok("role\n"), as_json(key)]).concat());
    check_renewal(
        CredentialSource::Instance {
            endpoint: service.url.clone(),
        },
        |_| {},
    );
    service.assert_last_request_has("GET /latest/meta-data/iam/security-credentials/role ");
    service.assert_last_request_has("x-aws-ec2-metadata-token: session");
    assert_eq!(service.requests().len(), 6);
}

#[test]
fn a_container_role_is_renewed_with_the_current_token() {
    let service = Server::start(&KEYS.map(as_json));
    let source = CredentialSource::Container {
        endpoint: format!("{}/v1", service.url),
        token_file: Some(write_file("pod", "")),
        token: None,
    };
    check_renewal(source, |key| drop(write_file("pod", &format!("{key}\n"))));
    service.assert_last_request_has("authorization: second\r\n");
    assert_eq!(service.requests().len(), 2);
}

#[test]
fn a_web_identity_is_renewed_with_the_current_token() {
    let service = Server::start(&KEYS.map(|(key, expiration)| {
        ok(&format!(
            "<Response><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>{key}</AccessKeyId>\
             <SecretAccessKey>s</SecretAccessKey><SessionToken>{key}</SessionToken><Expiration>{expiration}</Expiration>\
             </Credentials></AssumeRoleWithWebIdentityResult></Response>"
        ))
    }));
    let source = CredentialSource::WebIdentity {
        endpoint: service.url.clone(),
        role: "r".into(),
        session: "n".into(),
        token_file: write_file("identity", ""),
    };
    check_renewal(source, |key| drop(write_file("identity", &format!("{key}\n"))));
    service.assert_last_request_has("RoleArn=r&RoleSessionName=n&Version=2011-06-15&WebIdentityToken=second HTTP");
    assert_eq!(service.requests().len(), 2);
}

#[test]
fn a_failing_metadata_service_is_named_and_never_proxied() {
    for response in [refusal(404, "NoSuchKey", ""), ok("<html>\n</html>")] {
        let (server, service) = (Server::start(&[ok("x")]), Server::start(&[response]));
        let mut access = with_source(
            &server,
            CredentialSource::Instance {
                endpoint: service.url.clone(),
            },
        );
        access.proxy = Some(Proxy {
            http: Some(server.url.clone()),
            ..Proxy::default()
        });
        let error = bucket(&access).get("data/1").unwrap_err();
        assert!(
            error
                .what
                .starts_with(&format!("obtain credentials from {}: the ", service.url)),
            "{error}"
        );
        assert!(!error.what.contains("panicked") && server.requests().is_empty());
    }
}

#[test]
fn credentials_outlast_a_failed_renewal_until_they_expire() {
    // A renewal is due five minutes before that.
    let soon = (jiff::Timestamp::now() + std::time::Duration::from_secs(240)).to_string();
    for (expiration, is_valid, renewals_count) in [(soon.as_str(), true, 2), (KEYS[0].1, false, 3)] {
        let service = Server::start(&[as_json(("first", expiration)), refusal(500, "InternalError", "")]);
        let source = CredentialSource::Container {
            endpoint: service.url.clone(),
            token_file: None,
            token: None,
        };
        let store = bucket(&with_source(&Server::start(&[ok("x")]), source));
        store.get("data/1").unwrap();
        // The library renews at most every 100 ms.
        std::thread::sleep(std::time::Duration::from_millis(150));
        assert_eq!([(); 2].map(|()| store.get("data/1").is_ok()), [is_valid; 2]);
        assert_eq!(service.requests().len(), renewals_count);
    }
}

#[test]
fn a_token_stands_alone_or_in_one_setting() {
    for (content, token) in [
        ("sk-1\r\n", Some("sk-1")),
        ("c2s6MQ==", Some("c2s6MQ==")),
        ("id:secret", Some("id:secret")),
        ("OPENAI_API_KEY=sk-1", Some("sk-1")),
        ("# Keys\nPORT=1\nexport GEMINI_API_KEY='sk-1'\n", Some("sk-1")),
        (r#"{"apiKey": "sk-1"}"#, Some("sk-1")),
        ("A_API_KEY=sk-1\nB_API_KEY=sk-2", None),
        ("OPENAI_API_KEY=", None),
        ("PASSWORD=sk-1", None),
    ] {
        assert_eq!(
            object_store::decode_token(content.as_bytes(), &["API_KEY"]).as_deref(),
            token,
            "{content}"
        );
    }
}
