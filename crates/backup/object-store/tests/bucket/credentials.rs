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
