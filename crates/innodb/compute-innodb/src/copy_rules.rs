//! Which files of the data directory a copied snapshot does not get as they are.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use compute::copy_rules::{CopyRules, FileFilter};

use crate::binlog::redaction::Redaction;
use crate::binlog_names::file_number;
use crate::directory::Directory;

/// The private keys that MySQL has generated in the data directories of earlier releases.
pub const PRIVATE_KEYS: [&str; 4] = ["ca-key.pem", "client-key.pem", "private_key.pem", "server-key.pem"];

/// The rules for a volume whose catalog has these values.
pub fn of(values: &BTreeMap<String, Bytes>) -> io::Result<CopyRules> {
    let directory =
        Directory::of(values).map_err(|name| io::Error::other(format!("{name} in the volume's catalog is no file")))?;
    let filter = |path: &[u8]| -> Option<FileFilter> {
        if PRIVATE_KEYS.iter().any(|key| key.as_bytes() == path) {
            return Some(Box::new(|bytes, _| {
                bytes.fill(0);
                bytes.len()
            }));
        }
        let mut redaction = file_number(path).map(|_| Redaction::default())?;
        Some(Box::new(move |bytes, is_end| redaction.apply(bytes, is_end)))
    };
    let files = directory
        .below(b"")
        .filter_map(|(path, file)| Some((file.fork(), filter(path)?)));
    Ok(CopyRules {
        files: files.collect(),
        ..CopyRules::default()
    })
}
