//! The master key that Borealis generates if encryption is requested without a key. Each host has a copy in `DIR/secrets`.
//!
//! Invariant: a host counts the key as exported only after a copy outside the directory is durable.

use std::fs;
use std::path::PathBuf;
use std::sync::Mutex;

use anyhow::{Context, Result};
use cluster_records::files::remove_file;
use cluster_records::identity::random_hex;
use cluster_records::layout::Layout;
use key_service::MasterKey;
use serde::{Deserialize, Serialize};

const PREFIX: &str = "master-";
const KEY_SUFFIX: &str = ".key";
/// An empty file with this suffix says that the key was exported.
const EXPORT_SUFFIX: &str = ".exported";

/// A host's copy. It is not `Debug`.
#[derive(Serialize, Deserialize)]
pub struct GeneratedKey {
    /// The content of its file.
    pub text: String,
    /// Whether an operator has saved it elsewhere.
    pub is_exported: bool,
}

/// Creates a key on this host, and returns its ID.
pub fn create(layout: &Layout) -> Result<String> {
    let id = random_hex(4)?;
    write(
        layout,
        &id,
        KEY_SUFFIX,
        &format!("{}\n", random_hex(encryption::KEY_BYTES)?),
    )
    .map(|()| id)
}

/// Deletes a key that nothing has used.
pub fn discard(layout: &Layout, id: &str) -> Result<()> {
    remove_file(&file(layout, id, KEY_SUFFIX)?)
}

/// The IDs of this host's keys.
pub fn list(layout: &Layout) -> Result<Vec<String>> {
    let (folder, mut ids) = (layout.home().directory().join("secrets"), Vec::new());
    for entry in fs::read_dir(&folder).with_context(|| format!("list {}", folder.display()))? {
        let name = entry?.file_name();
        let id = name
            .to_str()
            .and_then(|name| name.strip_prefix(PREFIX)?.strip_suffix(KEY_SUFFIX));
        ids.extend(id.map(str::to_owned));
    }
    ids.sort();
    Ok(ids)
}

/// Those of them that exist only on the hosts.
pub fn unexported(layout: &Layout) -> Result<Vec<String>> {
    let mut ids = list(layout)?;
    ids.retain(|id| !file(layout, id, EXPORT_SUFFIX).is_ok_and(|path| path.exists()));
    Ok(ids)
}

/// This host's copy of a key.
pub fn read(layout: &Layout, id: &str) -> Result<GeneratedKey> {
    let path = file(layout, id, KEY_SUFFIX)?;
    Ok(GeneratedKey {
        text: fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?,
        is_exported: file(layout, id, EXPORT_SUFFIX)?.try_exists()?,
    })
}

/// Ends this host's warnings about a key.
pub fn mark_exported(layout: &Layout, id: &str) -> Result<()> {
    write(layout, id, EXPORT_SUFFIX, "")
}

/// Keeps another host's copy of a key.
pub(crate) fn save(layout: &Layout, id: &str, key: &GeneratedKey) -> Result<()> {
    if key.is_exported {
        mark_exported(layout, id)?;
    }
    write(layout, id, KEY_SUFFIX, &key.text)
}

pub(crate) fn key_file(layout: &Layout, id: &str) -> Result<PathBuf> {
    file(layout, id, KEY_SUFFIX)
}

fn write(layout: &Layout, id: &str, suffix: &str, text: &str) -> Result<()> {
    // The threads that unwrap the keys of several clusters may fetch the same master key.
    static WRITING: Mutex<()> = Mutex::new(());
    let (path, _held) = (
        file(layout, id, suffix)?,
        WRITING.lock().expect("no holder has panicked"),
    );
    io::replace_file(&path, text.as_bytes(), io::Access::OwnerOnly).with_context(|| format!("write {}", path.display()))
}

/// An ID may come from another host, so it is checked.
fn file(layout: &Layout, id: &str, suffix: &str) -> Result<PathBuf> {
    format!("generated:{id}").parse::<MasterKey>()?;
    Ok(layout.home().secret_file(&format!("{PREFIX}{id}{suffix}")))
}

/// Fails if data under this master key is to be stored outside the directory, and only the directory has the key.
pub fn require_exported(home: &Layout, master: &MasterKey, location: &object_store::Location) -> Result<()> {
    let is_unexported = matches!(master, MasterKey::Generated(id) if unexported(home)?.contains(id));
    control_api::require!(!is_unexported || location.is_inside(home.directory()), InvalidState,
        "nothing in {location} could be restored after the loss of this host, because only the host has the master key {master}";
        "run `borealis encryption export-key FILE`, and keep that file on another system");
    Ok(())
}
