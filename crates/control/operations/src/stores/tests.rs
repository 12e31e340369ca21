//! These tests only compute settings. They open no store.

use control_api::backups::StoreOptions;
use object_store::{Access, CredentialSource, Encryption};

use super::resolution::Target::{self, DefaultBackup, Folder, Link, NamedBackup, NewBucket};
use super::resolution::resolve;

const LASTING: &str = "AWS_ACCESS_KEY_ID=lasting AWS_SECRET_ACCESS_KEY=s";
const SESSION: &str = "AWS_ACCESS_KEY_ID=session AWS_SECRET_ACCESS_KEY=s AWS_SESSION_TOKEN=t";
const METADATA: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1:1";

/// `options` are pairs of a flag and its value, as on the command line.
fn run(variables: &str, options: &str, target: &Target) -> anyhow::Result<(Access, Vec<String>)> {
    let words: Vec<&str> = options.split([' ', '=']).collect();
    let field = |[flag, value]: &[&str; 2]| (flag[2..].replace('-', "_"), value.to_string());
    let variables = variables.split(' ').filter_map(|pair| pair.split_once('='));
    let options = StoreOptions {
        environment: variables.map(|(name, value)| (name.into(), value.into())).collect(),
        working_directory: Some("/caller".into()),
        ..serde_json::from_value(words.as_chunks().0.iter().map(field).collect())?
    };
    assert!(
        options
            .environment
            .keys()
            .all(|name| StoreOptions::reads_variable(name))
    );
    resolve(&options, target)
}

fn new(variables: &str, options: &str) -> Access {
    run(variables, options, &NewBucket).unwrap().0
}

fn key(access: &Access) -> &str {
    access
        .credentials
        .as_ref()
        .map_or("none", |credentials| &credentials.key)
}

#[test]
fn a_shell_never_replaces_stored_credentials_silently() {
    let (lasting, session, role) = (
        new(LASTING, ""),
        new(SESSION, ""),
        new(METADATA, "--credential-source instance"),
    );
    for (stored, variables, options, expected) in [
        (&lasting, SESSION, "", ("lasting", 1)),
        (&lasting, SESSION, "--credential-source environment", ("session", 0)),
        (&lasting, LASTING, "", ("lasting", 0)),
        (&lasting, &LASTING.replace("lasting", "next"), "", ("next", 1)),
        (&lasting, "AWS_PROFILE=other", "", ("lasting", 1)),
        (&lasting, "AWS_REGION=other", "", ("lasting", 1)),
        (&session, &SESSION.replace("session", "next"), "", ("next", 1)),
        (&role, LASTING, "", ("none", 1)),
    ] {
        let (access, notes) = run(variables, options, &NamedBackup(stored.clone())).unwrap();
        assert_eq!((key(&access), notes.len()), expected, "{variables} {options}");
        assert_eq!(
            run(variables, "", &DefaultBackup(stored.clone())).unwrap(),
            (stored.clone(), Vec::new())
        );
    }
}

#[test]
fn roles_are_used_only_on_request() {
    let variables = format!(
        "{METADATA} AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:2 \
         AWS_ENDPOINT_URL_STS=http://127.0.0.1:3 AWS_ROLE_ARN=r AWS_WEB_IDENTITY_TOKEN_FILE=token"
    );
    assert_eq!(new(&variables, "").credential_source, None);
    let source = |kind| {
        new(&variables, &format!("--credential-source {kind}"))
            .credential_source
            .unwrap()
    };
    assert!(matches!(source("instance"), CredentialSource::Instance { endpoint } if endpoint.ends_with(":1")));
    assert!(matches!(source("container"), CredentialSource::Container { endpoint, .. } if endpoint.ends_with(":2")));
    assert!(
        matches!(source("web-identity"), CredentialSource::WebIdentity { token_file, .. } if token_file.is_absolute())
    );
}

#[test]
fn a_profile_is_chosen_by_the_option_or_the_variable() {
    let home = std::env::temp_dir().join(format!("borealis-profiles-{}", std::process::id()));
    std::fs::create_dir_all(home.join(".aws")).unwrap();
    let sections =
        ["backup", "default"].map(|name| format!("[{name}]\naws_access_key_id={name}\naws_secret_access_key=s\n"));
    std::fs::write(home.join(".aws/credentials"), format!("\u{feff}{}", sections.concat())).unwrap();
    std::fs::write(home.join(".aws/config"), "[profile backup]\nregion = eu-west-1").unwrap();
    let run = |variables, options| run(&format!("HOME={} {variables}", home.display()), options, &NewBucket);
    for (variables, options, expected) in [
        ("", "", ("default", None)),
        ("AWS_PROFILE=backup", "", ("backup", Some("eu-west-1"))),
        ("AWS_PROFILE=backup AWS_REGION=r", "", ("backup", Some("r"))),
        (
            "AWS_PROFILE=backup",
            "--credentials=~/.aws/credentials",
            ("backup", None),
        ),
        ("AWS_PROFILE=backup", "--profile default", ("default", None)),
        (LASTING, "", ("lasting", None)),
        (LASTING, "--profile default", ("default", None)),
    ] {
        let (access, _) = run(variables, options).unwrap();
        assert_eq!(
            (key(&access), access.region.as_deref()),
            expected,
            "{variables} {options}"
        );
    }
    assert!(
        run("AWS_PROFILE=typo", "")
            .unwrap_err()
            .to_string()
            .contains("no profile \"typo\"")
    );
    std::fs::remove_dir_all(home).unwrap();
}

#[test]
fn options_override_stored_settings_and_leave_the_rest() {
    let stored = new(
        &format!("{LASTING} HTTPS_PROXY=localhost:1"),
        "--sse-kms-key k --authorities ca.pem",
    );
    assert!(stored.checksums && stored.proxy.is_some());
    assert_eq!(stored.encryption, Some(Encryption::Kms { key: Some("k".into()) }));
    assert_eq!(stored.authorities, Some("/caller/ca.pem".into()));
    let (access, _) = run("", "--region r --proxy none --sse kms", &DefaultBackup(stored.clone())).unwrap();
    assert_eq!(
        access,
        Access {
            region: Some("r".into()),
            proxy: None,
            ..stored
        }
    );
}

#[test]
fn an_option_that_cannot_take_effect_is_refused() {
    for (variables, options, target, cause) in [
        ("", "--sse aes256", Folder, "--sse does not apply to a folder"),
        ("", "--proxy none --region r", Link, "--region does not apply to a link"),
        ("", "--sse aes256 --sse-kms-key k", NewBucket, "conflicts"),
        (
            METADATA,
            "--profile p --credential-source instance",
            NewBucket,
            "conflict",
        ),
        ("", "--credential-source environment", NewBucket, "no credentials"),
        (
            "",
            "--credential-source web-identity --endpoint http://localhost",
            NewBucket,
            "AWS_ENDPOINT_URL_STS",
        ),
        ("", "--proxy http://me:hush@localhost", NewBucket, "password"),
        ("AWS_SECRET_ACCESS_KEY=hush", "", NewBucket, "only one of"),
    ] {
        let error = run(variables, options, &target).expect_err(options).to_string();
        assert!(error.contains(cause) && !error.contains("hush"), "{error}");
    }
}
