//! Reads a file whose path an isolated server has chosen: in a request, in `postgresql.auto.conf`, or with a symbolic link.
//!
//! Invariant: the decision is about the file that was opened, so replacing a link meanwhile gains nothing.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use compute_postgresql::config::CERTIFICATES_FOLDER;
use rustix::fs::{Mode, OFlags};
use server_user::library::UNMAPPED_ID;

use super::relocation::is_free;

const FILE_BYTES_MAX: u64 = 16 << 20;
/// The PEM labels of certificates, revocation lists, Diffie-Hellman parameters and TLS keys.
const LABELS: [&str; 8] = [
    "CERTIFICATE",
    "TRUSTED CERTIFICATE",
    "X509 CRL",
    "DH PARAMETERS",
    "PRIVATE KEY",
    "ENCRYPTED PRIVATE KEY",
    "RSA PRIVATE KEY",
    "EC PRIVATE KEY",
];

/// Reads a PEM file for the cluster in `directory`. Also returns whether PostgreSQL would accept its permissions for a key.
pub(crate) fn read(directory: &Path, path: &Path) -> io::Result<(Vec<u8>, bool)> {
    let refusal = || {
        io::Error::new(
            ErrorKind::PermissionDenied,
            "it is not a TLS file that this cluster may use",
        )
    };
    // Unlike a real open, this has no effect on a device and does not wait for a pipe.
    let handle = File::from(rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?);
    let (link, file) = (format!("/proc/self/fd/{}", handle.as_raw_fd()), handle.metadata()?);
    if !file.is_file() || FILE_BYTES_MAX < file.len() || !is_permitted(directory, &fs::read_link(&link)?)? {
        return Err(refusal());
    }
    // The files of `/proc` have a length of zero, so nothing is read from them.
    let mut contents = Vec::new();
    File::open(link)?.take(file.len()).read_to_end(&mut contents)?;
    let forbidden_bits = if file.uid() == UNMAPPED_ID { 0o037 } else { 0o077 };
    match is_pem(&contents) || (contents.is_empty() && path.extension().is_some_and(|extension| extension == "key")) {
        true => Ok((contents, file.mode() & forbidden_bits == 0)),
        false => Err(refusal()),
    }
}

/// `path` contains no symbolic link.
fn is_permitted(directory: &Path, path: &Path) -> io::Result<bool> {
    // An operator may have moved any of these folders to another disk. `lib` leads from an additional cluster to the top directory.
    let is_in = |name: &str| fs::canonicalize(directory.join(name)).is_ok_and(|folder| path.starts_with(folder));
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if name.starts_with("ca.key") || is_in("lib/../secrets") {
        return Ok(false);
    }
    if is_in(CERTIFICATES_FOLDER) || is_in("instances") {
        return Ok(true);
    }
    if let Ok(name) = path.strip_prefix(fs::canonicalize(directory)?) {
        return Ok(is_free(name));
    }
    let is_off_limits = |folder: &Path| folder.ends_with(".ssh") || folder.join("cluster.json").exists();
    Ok(!path.ancestors().any(is_off_limits))
}

/// A binary file, such as a backup, is not PEM even if it contains a certificate.
fn is_pem(contents: &[u8]) -> bool {
    let begins_block = |line: &str| {
        let label = line
            .strip_prefix("-----BEGIN ")
            .and_then(|rest| rest.trim_end().strip_suffix("-----"));
        label.is_some_and(|label| LABELS.contains(&label))
    };
    !contents.contains(&0) && String::from_utf8_lossy(contents).lines().any(begins_block)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_server_gets_only_the_tls_files_of_its_own_cluster() -> io::Result<()> {
        const KEY: &str = "-----BEGIN PRIVATE KEY-----\n";
        let root = std::env::temp_dir().join(format!("borealis-tls-files-{}", std::process::id()));
        let (main, clone) = (root.join("db"), root.join("db/clusters/1"));
        let files = [
            ("db/cluster.json", "{}", [false, false]),
            ("db/tls/server.key", KEY, [true, true]),
            ("db/tls/ca.key", KEY, [false, false]),
            ("db/secrets/hosts/agent.key", KEY, [false, false]),
            ("db/pki/own.key", KEY, [true, false]),
            ("db/instances/a/data/server.key", KEY, [true, false]),
            ("db/clusters/1/own.key", KEY, [false, true]),
            ("other/cluster.json", "{}", [false, false]),
            ("other/tls/server.key", KEY, [false, false]),
            ("etc/shop.key", KEY, [true, true]),
            ("etc/master.key", "0123456789abcdef0123456789abcdef", [false, false]),
            ("backup/object", "\0\n-----BEGIN CERTIFICATE-----\n", [false, false]),
            ("home/.ssh/id_rsa", KEY, [false, false]),
        ];
        for (name, contents, _) in files {
            fs::create_dir_all(root.join(name).with_file_name(""))?;
            fs::write(root.join(name), contents)?;
        }
        symlink("../../tls", clone.join("tls"))?;
        for (number, (name, _, expected)) in files.into_iter().enumerate() {
            let link = root.join(format!("etc/{number}.crt"));
            symlink(root.join(name), &link)?;
            for path in [root.join(name), link] {
                assert_eq!(
                    [&main, &clone].map(|cluster| read(cluster, &path).is_ok()),
                    expected,
                    "{name}"
                );
            }
        }
        assert!(read(&main, Path::new("/proc/self/environ")).is_err());
        fs::remove_dir_all(root)
    }
}
