use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use encryption::{DataKey, KeySet};
use serde_json::{Value, json};
use vault_mock::{Mode, TOKEN, Vault};

use super::KeyErrorKind::{Denied, Invalid, Unavailable, WrongKey};
use super::*;

const ARN: &str = "arn:aws:kms:eu-central-1:111122223333:key/1234abcd-12ab-34cd-56ef-1234567890ab";

struct Folder(PathBuf);

impl Folder {
    fn new() -> Folder {
        let path = std::env::temp_dir().join(format!("borealis-key-service-{}", DataKey::generate().id()));
        std::fs::create_dir(&path).unwrap();
        Folder(path)
    }

    fn write(&self, content: impl AsRef<[u8]>) -> PathBuf {
        std::fs::write(self.0.join("file"), content).unwrap();
        self.0.join("file")
    }

    /// With an endpoint and a credentials file, the environment cannot direct a test to another server.
    fn access(&self, server: &Vault, credentials: &str) -> KeyAccess {
        KeyAccess {
            endpoint: Some(server.url().to_owned()),
            credentials: Some(self.write(credentials)),
            ..KeyAccess::default()
        }
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.0).unwrap();
    }
}

fn key_set() -> KeySet {
    KeySet::generate([DataKey::generate(), DataKey::generate()])
}

fn named(text: &str) -> MasterKey {
    text.parse().unwrap()
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T, KeyError>, kind: KeyErrorKind, words: &str) {
    let error = result.unwrap_err();
    assert!(error.kind == kind && error.message.contains(words), "{error:?}");
    assert!(!format!("{error:?}").contains("hush"), "{error:?}");
}

#[test]
fn a_name_cannot_select_another_host_or_path() {
    for text in [
        "file:/media/a b.key",
        "awskms:alias/shop/1",
        &format!("awskms:{ARN}"),
        "vault:team/transit/shop",
    ] {
        assert_eq!(named(text).to_string(), text);
    }
    assert_eq!(named(ARN), named(&format!("awskms:///{ARN}")));
    let regions =
        ["s3", "s3-eu-west-1", "host.invalid/eu-west-1", ""].map(|region| ARN.replace("eu-central-1", region));
    let others = [
        "hush",
        "file:hush",
        "file:/hush\n",
        "awskms:",
        "vault:hush",
        "vault:a/../hush",
        "vault:a?b/hush",
    ];
    for text in regions.iter().map(String::as_str).chain(others) {
        assert_fails(text.parse::<MasterKey>(), Invalid, "");
    }
}

#[test]
fn a_key_file_may_be_binary_hexadecimal_or_base64() {
    let (folder, keys, access) = (Folder::new(), key_set(), KeyAccess::default());
    // A binary key may end with the byte of a line end.
    let secret = Vec::from_iter((225..=255).chain(*b"\n"));
    let envelope = KeyEnvelope::wrap(&MasterKey::File(folder.write(&secret)), &access, &keys).unwrap();
    let open = |content: &[u8]| envelope.open_with(&MasterKey::File(folder.write(content)), &access);
    let hex = String::from_iter(secret.iter().map(|byte| format!("{byte:02x}")));
    let utf16 = Vec::from_iter(format!("\u{feff}{hex}\r\n").encode_utf16().flat_map(u16::to_le_bytes));
    let texts = [
        format!("{}\n{}\n", &hex[..60], &hex[60..]),
        format!("\u{feff}0x{}\r\n", hex.to_uppercase()),
        STANDARD.encode(&secret) + "\n",
        URL_SAFE_NO_PAD.encode(&secret),
    ];
    for content in texts
        .map(String::into_bytes)
        .into_iter()
        .chain([utf16, [&secret[..], b"\n"].concat()])
    {
        assert_eq!(open(&content).as_ref(), Ok(&keys));
    }
    for text in [
        "",
        &"hush".repeat(8),
        &hex[..32],
        &hex[..43],
        &hex[..63],
        &hex.repeat(2),
    ] {
        assert_fails(open(text.as_bytes()), Invalid, "not 32 random bytes");
    }
    assert_fails(open(&[200; 32]), WrongKey, "another key");
    let at = |path| envelope.open_with(&MasterKey::File(path), &access);
    assert_fails(at(folder.0.clone()), Invalid, "not a regular file");
    assert_fails(at(folder.0.join("absent")), Unavailable, "No such file");
}

#[test]
fn keys_and_credentials_inside_the_directory_are_refused() {
    let (directory, outside) = (Folder::new(), Folder::new());
    let link = outside.0.join("link");
    std::os::unix::fs::symlink(directory.write("key"), &link).unwrap();
    let resolve = |path| KeyAccess::default().resolved(&MasterKey::File(path), &directory.0);
    assert_fails(resolve(link.clone()), Invalid, "is inside");
    assert!(resolve(outside.write("key")).is_ok());
    let access = KeyAccess {
        credentials: Some(link),
        ..KeyAccess::default()
    };
    assert_fails(
        access.resolved(&named("vault:transit/shop"), &directory.0),
        Invalid,
        "is inside",
    );
}

#[test]
fn an_altered_envelope_does_not_open() {
    let (folder, access) = (Folder::new(), KeyAccess::default());
    let master_key = MasterKey::File(folder.write([200; 32]));
    let [one, other] = [(); 2].map(|()| json!(KeyEnvelope::wrap(&master_key, &access, &key_set()).unwrap()));
    let open = |envelope: &Value| KeyEnvelope::decode(envelope.to_string().as_bytes())?.open(&access);
    assert!(open(&one).is_ok());
    for field in [
        "active_key",
        "wrapped_active_key",
        "older_keys",
        "wrapped_older_keys",
        "unknown",
    ] {
        let mut altered = one.clone();
        altered[field] = other[field].clone();
        assert_fails(open(&altered), Invalid, "damaged");
    }
}

#[test]
fn the_failures_of_vault_are_told_apart_without_quoting_it() {
    let (folder, vault, keys) = (Folder::new(), Vault::start(), key_set());
    let mut access = folder.access(&vault, &format!("{TOKEN}\r\n"));
    access.namespace = Some("team".to_owned());
    let wrap = || KeyEnvelope::wrap(&named("vault:transit/shop"), &access, &keys);
    let envelope = wrap().unwrap();
    assert!(vault.requests()[0].contains("x-vault-namespace: team"));
    assert_fails(
        envelope.open_with(&named("vault:transit/other"), &access),
        WrongKey,
        "another key",
    );
    assert_fails(
        envelope.open_with(&named("vault:other/shop"), &access),
        Denied,
        "no such",
    );
    folder.write("hush");
    assert_fails(envelope.open(&access), Denied, "refuses the token");
    folder.write(format!("# Renewed daily.\nexport VAULT_TOKEN=\"{TOKEN}\"\n"));
    assert_eq!(envelope.open(&access).as_ref(), Ok(&keys));

    let fixed = |status, body: &str| Mode::Fixed(status, body.to_owned());
    for (mode, kind, words) in [
        (Mode::Down, Unavailable, "connection"),
        (
            fixed(503, r#"{"errors": ["Vault is sealed, hush"]}"#),
            Unavailable,
            "sealed",
        ),
        (fixed(307, ""), Unavailable, "redirects"),
        (fixed(200, "<html>hush"), Unavailable, "as a key service"),
        (fixed(200, &"hush".repeat(20_000)), Invalid, "larger than"),
        (Mode::OtherKey, WrongKey, "returned another key"),
    ] {
        // The last retry can arrive after its caller has given up, so each case has its own server.
        let vault = Vault::start();
        let is_transient = matches!(mode, Mode::Down | Mode::Fixed(503, _));
        vault.set(mode);
        assert_fails(envelope.open(&folder.access(&vault, TOKEN)), kind, words);
        assert_eq!(vault.requests().len().min(2), if is_transient { 2 } else { 1 });
    }
    vault.set(Mode::OtherKey);
    assert_fails(wrap(), WrongKey, "returned another key");
}

#[test]
fn a_response_that_never_ends_times_out() {
    let (folder, vault) = (Folder::new(), Vault::start());
    vault.set(Mode::Slow);
    let wrapped = KeyEnvelope::wrap(&named("vault:transit/shop"), &folder.access(&vault, TOKEN), &key_set());
    assert_fails(wrapped, Unavailable, "no response within 10 s");
}

/// Creating a client sends nothing.
#[test]
fn plain_http_is_accepted_only_on_loopback() {
    let is_accepted = |url| {
        client::connect(&object_store::Access {
            endpoint: Some(String::from(url)),
            ..Default::default()
        })
        .is_ok()
    };
    assert!(
        ["http://127.0.0.1:8200", "http://[::1]", "http://localhost/vault/"]
            .into_iter()
            .all(is_accepted)
    );
    assert!(
        !["http://192.0.2.1", "http://localhost.invalid", "http://a:b@localhost"]
            .into_iter()
            .any(is_accepted)
    );
}

#[test]
fn kms_gets_a_signature_a_context_and_the_key_behind_an_alias() {
    let (folder, server, keys) = (Folder::new(), Vault::start(), key_set());
    let mut access = folder.access(
        &server,
        "[default]\naws_access_key_id = AKID\naws_secret_access_key = hush",
    );
    access.region = Some("eu-central-1".to_owned());
    let answer = json!({"KeyId": ARN, "CiphertextBlob": "AQID", "Plaintext": STANDARD.encode(keys.active.secret())});
    server.set(Mode::Fixed(200, answer.to_string()));
    let envelope = KeyEnvelope::wrap(&named("alias/shop"), &access, &keys).unwrap();
    let context = json!({"borealis:data-key": keys.active.id()}).to_string();
    for (index, action, key) in [
        (0, "TrentService.Encrypt", "alias/shop"),
        (1, "TrentService.Decrypt", ARN),
    ] {
        let request = &server.requests()[index];
        let parts = [
            action,
            key,
            &context,
            "Credential=AKID/",
            "/eu-central-1/kms/aws4_request",
        ];
        assert!(parts.iter().all(|part| request.contains(part)), "{request}");
    }
    assert_eq!(KeyEnvelope::decode(&envelope.encode()).as_ref(), Ok(&envelope));
    for (code, kind) in [
        ("DisabledException", Denied),
        ("ThrottlingException", Unavailable),
        ("IncorrectKeyException", WrongKey),
    ] {
        server.set(Mode::Fixed(400, json!({"__type": code, "message": "hush"}).to_string()));
        assert_fails(envelope.open(&access), kind, code);
    }
}

#[test]
fn a_throttled_request_is_repeated() {
    let (folder, vault) = (Folder::new(), Vault::start());
    vault.set(Mode::Fixed(429, String::new()));
    let access = folder.access(&vault, TOKEN);
    let wrapping = std::thread::spawn(move || KeyEnvelope::wrap(&named("vault:transit/shop"), &access, &key_set()));
    while vault.requests().len() < 2 && !wrapping.is_finished() {
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
    vault.set(Mode::Normal);
    wrapping.join().unwrap().unwrap();
}

#[test]
fn an_alias_in_another_region_uses_the_replica_of_a_multi_region_key() {
    let (folder, server, keys) = (Folder::new(), Vault::start(), key_set());
    let in_region = |region: &str| KeyAccess {
        region: Some(region.to_owned()),
        profile: Some("kms".to_owned()),
        ..folder.access(&server, "[kms]\naws_access_key_id = AKID\naws_secret_access_key = hush")
    };
    for (arn, region) in [
        (ARN.replace("key/", "key/mrk-"), "us-west-2"),
        (ARN.to_owned(), "eu-central-1"),
    ] {
        let answer =
            json!({"KeyId": arn, "CiphertextBlob": "AQID", "Plaintext": STANDARD.encode(keys.active.secret())});
        server.set(Mode::Fixed(200, answer.to_string()));
        let envelope = KeyEnvelope::wrap(&named("alias/shop"), &in_region("eu-central-1"), &keys).unwrap();
        assert_eq!(envelope.open(&in_region("us-west-2")).as_ref(), Ok(&keys));
        let request = server.requests().pop().unwrap();
        assert!(request.contains(&arn.replace("eu-central-1", region)) && request.contains(&format!("/{region}/kms/")));
    }
}

#[test]
fn the_proxy_of_the_environment_is_stored_unless_it_has_a_password() {
    let stored = |endpoint: &str, proxy: &str| {
        let access = KeyAccess {
            endpoint: Some(endpoint.to_owned()),
            proxy: Some(ENVIRONMENT_PROXY.to_owned()),
            ..KeyAccess::default()
        };
        let variable = |name: &str| match name {
            "HTTPS_PROXY" => Some(proxy.to_owned()),
            "no_proxy" => Some(".internal.invalid".to_owned()),
            _ => None,
        };
        access.resolved_proxy(&named(ARN), &variable).unwrap()
    };
    assert_eq!(stored("https://kms.invalid", "proxy:3128").unwrap(), "proxy:3128");
    assert_eq!(
        stored("https://kms.invalid", "http://a:hush@proxy").unwrap(),
        ENVIRONMENT_PROXY
    );
    assert_eq!(stored("https://kms.internal.invalid", "proxy:3128"), None);
    assert_eq!(stored("https://127.0.0.1", "proxy:3128"), None);
}

#[test]
fn a_proxy_sees_only_a_tunnel() {
    let (folder, vault, proxy) = (Folder::new(), Vault::start(), Vault::start());
    proxy.set(Mode::Fixed(502, String::new()));
    let mut access = folder.access(&vault, TOKEN);
    access.proxy = Some(proxy.url().to_owned());
    let wrap = |access: &KeyAccess| KeyEnvelope::wrap(&named("vault:transit/shop"), access, &key_set());
    assert_fails(wrap(&access), Invalid, "must use https://");
    access.endpoint = Some(vault.url().replace("http:", "https:"));
    assert_fails(wrap(&access), Unavailable, "the configured proxy");
    assert!(proxy.requests()[0].starts_with("CONNECT ") && vault.requests().is_empty());
}
