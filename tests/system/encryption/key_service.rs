//! A key service that is down, slow or wrong.

use std::process::Stdio;

use anyhow::{Result, ensure};
use harness::{Cluster, SOON, marker};
use vault_mock::{Mode, TOKEN, Vault};

/// Runs `up`, and interrupts it once the cluster and the metadata store both give this reason for waiting.
fn start_in_vain(cluster: &Cluster, reason: &str) -> Result<()> {
    let mut up = cluster
        .borealis_command(&["up"])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    let waited = wait_for_reason(cluster, reason);
    up.kill()?;
    up.wait()?;
    waited
}

fn wait_for_reason(cluster: &Cluster, reason: &str) -> Result<()> {
    cluster.wait_for(reason, SOON, |cluster| {
        let refusal = String::from_utf8(cluster.borealis_output(&["key", "list"])?.stderr)?;
        Ok(refusal.contains(reason)
            && cluster.status()?["encryption"]["waiting_for"]
                .to_string()
                .contains(reason))
    })?;
    Ok(())
}

/// The agent asks for the credentials, although only the command has the token in its environment.
fn a_container_role_reaches_kms_with_its_token(cluster: &Cluster) -> Result<()> {
    let (roles, kms, file) = (
        Vault::start(),
        Vault::start(),
        cluster.directory().with_file_name("role"),
    );
    let role = r#"{"AccessKeyId": "ROLE", "SecretAccessKey": "s", "Token": "t", "Expiration": "2200-01-01T00:00:00Z"}"#;
    roles.set(Mode::Fixed(200, role.to_owned()));
    kms.set(Mode::Fixed(400, r#"{"__type": "DisabledException"}"#.to_owned()));
    std::fs::write(&file, "credential_source = container")?;
    let output = cluster
        .borealis_command(&[
            "encryption",
            "rotate",
            "--key",
            "alias/shop",
            "--key-endpoint",
            kms.url(),
        ])
        .arg("--key-credentials")
        .arg(file)
        .env("AWS_REGION", "eu-west-1")
        .env_remove("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
        .env("AWS_CONTAINER_CREDENTIALS_FULL_URI", roles.url())
        .env("AWS_CONTAINER_AUTHORIZATION_TOKEN", "of-the-task")
        .output()?;
    ensure!(
        String::from_utf8_lossy(&output.stderr).contains("DisabledException"),
        "{output:?}"
    );
    ensure!(roles.requests()[0].contains("authorization: of-the-task"));
    ensure!(kms.requests()[0].contains("Credential=ROLE/"));
    Ok(())
}

#[test]
fn without_vault_a_running_cluster_continues_and_a_starting_one_waits() -> Result<()> {
    let (vault, mut cluster) = (Vault::start(), Cluster::prepare("vault", &[])?.without_reader());
    cluster.set_variable("VAULT_ADDR", vault.url());
    cluster.set_variable("VAULT_TOKEN", TOKEN);
    cluster.start_with(&[])?;
    cluster.borealis(&["key", "add", "before"])?;
    cluster.borealis(&["encryption", "on", "--key", "vault:transit/shop"])?;
    for pid in cluster.processes() {
        // The process may have ended.
        let environment = std::fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        ensure!(
            !String::from_utf8_lossy(&environment).contains(TOKEN),
            "process {pid} has the token"
        );
    }

    a_container_role_reaches_kms_with_its_token(&cluster)?;

    let data_key = cluster.encryption("main")?["data_key"].clone();
    for mode in [Mode::OtherKey, Mode::Down] {
        vault.set(mode);
        ensure!(cluster.borealis(&["encryption", "rotate"]).is_err());
    }
    assert_eq!(cluster.encryption("main")?["data_key"], data_key);
    vault.set(Mode::Slow);
    cluster.borealis(&["kill", "control"])?;
    cluster.borealis(&["kill", "storage-1"])?;
    cluster.kill_writer()?;
    cluster.sql("CREATE TABLE kept AS SELECT 42")?;
    cluster.borealis(&["key", "add", "during"])?;

    cluster.kill_everything()?;
    vault.set(Mode::Down);
    start_in_vain(&cluster, "vault:transit/shop is unavailable")?;
    vault.set(Mode::OtherKey);
    wait_for_reason(&cluster, "the key service returned another key")?;
    if test_support::is_long() {
        vault.set(Mode::Slow);
        wait_for_reason(&cluster, "no response within 10 s")?;
    }
    vault.set(Mode::Normal);
    cluster.wait_for("the cluster to start by itself", SOON, |cluster| {
        Ok(cluster.borealis(&["key", "list"])?.contains("during") && cluster.sql("TABLE kept")? == "42")
    })?;
    let found = marker::find(TOKEN.as_bytes(), &[cluster.directory()])?;
    ensure!(found.is_empty(), "the token is in {found:?}");
    Ok(())
}
