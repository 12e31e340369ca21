//! The cluster's RSA key pair, with which clients protect their passwords on connections without TLS.
//!
//! Invariant: no private key is in the volume, so clones, backups and other regions do not get one.

use std::ffi::OsString;
use std::io::{self, ErrorKind, Write};
use std::process::Stdio;

use compute_innodb::copy_rules::PRIVATE_KEYS;
use compute_innodb::local::{TEMPORARY, make_file};
use compute_innodb::process::path_argument;
use innodb_messages::Setup;

use crate::config::{Config, LIBRARY};
use crate::settings::Settings;

/// Both keys, in the cluster's directory. The hosts share the file.
pub const FILE: &str = "secrets/mysql-rsa.pem";
/// These keep MySQL from generating keys in its data directory.
pub(crate) const NO_GENERATION: [&str; 3] = [
    "--auto-generate-certs=OFF",
    "--caching-sha2-password-auto-generate-rsa-keys=OFF",
    "--loose-sha256-password-auto-generate-rsa-keys=OFF",
];

/// The keys and certificates that the volumes of earlier releases have.
pub(crate) fn files_in_old_volumes() -> impl Iterator<Item = &'static str> {
    (PRIVATE_KEYS.into_iter()).chain(["ca.pem", "client-cert.pem", "public_key.pem", "server-cert.pem"])
}

/// Gives the next server a copy of the keys, and returns the arguments that name it, unless the settings name other keys.
pub(crate) fn arguments(config: &Config, settings: &Settings) -> io::Result<Vec<OsString>> {
    let copy = config.folder().join(TEMPORARY).join("rsa.pem");
    make_file(&copy)?.write_all(&load(config)?)?;
    let plugins = ["caching_sha2_password", "sha256_password"].into_iter();
    let plugins = plugins.filter(|plugin| !settings.has(&format!("{plugin}_private_key_path")));
    let names = plugins.flat_map(|plugin| ["private", "public"].map(|half| format!("loose-{plugin}_{half}_key_path")));
    let paths = names.map(|name| path_argument(&name, &copy));
    Ok(paths.chain(NO_GENERATION.map(OsString::from)).collect())
}

/// The first server of a cluster generates them.
fn load(config: &Config) -> io::Result<Vec<u8>> {
    let read = || std::fs::read(config.directory.join(FILE));
    match read() {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        read => return read,
    }
    let generated = generate(config)?;
    let created = config
        .secrets
        .iter()
        .try_for_each(|secrets| secrets.create(FILE, &generated));
    let stored = created.and_then(|()| read());
    Ok(stored.unwrap_or_else(|error| {
        tracing::warn!(%error, "rsa_keys.store: this server has keys of its own");
        generated
    }))
}

fn generate(config: &Config) -> io::Result<Vec<u8>> {
    let output = server_user::command_with_preload(&config.server.mysqld, LIBRARY)
        .args(["--no-defaults", "--version"])
        .current_dir(&config.directory)
        .env(Setup::VARIABLE, Setup::RSA_KEYS)
        .stdin(Stdio::null())
        .output()?;
    match output.status.success() && output.stdout.starts_with(b"-----BEGIN") {
        true => Ok(output.stdout),
        false => Err(io::Error::other(format!(
            "generate the RSA keys ({}): {}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        ))),
    }
}
