//! What a cluster's directory knows of its backup. Both files are among its secrets.
//!
//! Invariant: each says which directory it was written in, and counts for nothing in a copy.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use archive::Ownership;
use control_api::{Error, error};
use object_store::Location;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use cluster_config::backup::BackupSettings;
use cluster_config::files::remove_file;
use cluster_config::layout::Layout;
use cluster_config::place::Place;
use cluster_config::setup::write_secret;

/// A value, and the directory that it was written in.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Placed<T> {
    place: Place,
    value: T,
}

/// A cluster's backup.
pub struct Config {
    /// What a person wanted.
    pub settings: BackupSettings,
    /// That was in another directory, of which this one is a copy.
    pub is_of_original: bool,
}

/// The tokens of the manifests that this directory wrote last, by the URLs of their stores. See also [`numbers_key`].
type Tokens = BTreeMap<String, Vec<u64>>;

fn settings_file(layout: &Layout) -> PathBuf {
    layout.secret_file("backup.json")
}

fn tokens_file(layout: &Layout) -> PathBuf {
    layout.secret_file("backup-tokens.json")
}

/// The value in a file that may have secrets; `None`: there is no file.
pub(super) fn read_secret<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    let text = match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text.with_context(|| format!("read {}", path.display()))?,
    };
    // The parser's own words may quote a secret.
    let unfit = |error: serde_json::Error| {
        error!(
            InvalidConfiguration,
            "{}, line {}, cannot be understood",
            path.display(),
            error.line()
        )
        .into()
    };
    serde_json::from_slice(&text).map(Some).map_err(unfit)
}

/// Writes a file that only its owner reads.
pub(super) fn write_durably(path: &Path, value: &impl Serialize) -> Result<()> {
    write_secret(path, &serde_json::to_string_pretty(value)?)
}

/// The value in a file, and whether it was written in another directory.
fn read<T: DeserializeOwned>(layout: &Layout, path: &Path) -> Result<Option<(T, bool)>> {
    let Some(placed) = read_secret::<Placed<T>>(path)? else {
        return Ok(None);
    };
    let is_copy = !placed.place.is_same_file(&Place::of(layout.directory())?);
    Ok(Some((placed.value, is_copy)))
}

fn write<T: Serialize>(layout: &Layout, path: &Path, value: T) -> Result<()> {
    let place = Place::of(layout.directory())?;
    write_durably(path, &Placed { place, value })
}

/// Whether the cluster has a backup.
pub fn exists(layout: &Layout) -> Result<bool> {
    Ok(settings_file(layout).try_exists()?)
}

/// The cluster's backup, if it has one.
pub fn load(layout: &Layout) -> Result<Option<Config>> {
    let config = |(settings, is_of_original)| Config {
        settings,
        is_of_original,
    };
    Ok(read(layout, &settings_file(layout))?.map(config))
}

/// The same, where there has to be one.
pub fn require(layout: &Layout) -> Result<Config> {
    Ok(load(layout)?.ok_or_else(|| missing(layout))?)
}

/// The error for a cluster that has no backup.
pub fn missing(layout: &Layout) -> Error {
    error!(NotFound, "{} has no backup", layout.name(); "`borealis backup to URL` starts one")
}

/// The cluster has this backup from now on.
pub fn store(layout: &Layout, settings: &BackupSettings) -> Result<()> {
    write(layout, &settings_file(layout), settings)
}

/// It has none. The tokens stay: it may go on with the same archive later.
pub fn remove(layout: &Layout) -> Result<()> {
    remove_file(&settings_file(layout))
}

fn all_tokens(layout: &Layout) -> Result<Tokens> {
    let own = read(layout, &tokens_file(layout))?.filter(|(_, is_copy)| !is_copy);
    Ok(own.map(|(tokens, _)| tokens).unwrap_or_default())
}

/// The key of the numbers of the newest manifest and damage report in a store. Earlier releases do not write it.
fn numbers_key(location: &Location) -> String {
    format!("numbers of {location}")
}

/// What this directory has written to the store.
pub fn ownership(layout: &Layout, location: &Location) -> Result<Ownership> {
    let mut all = all_tokens(layout)?;
    let mut numbers = all.remove(&numbers_key(location)).into_iter().flatten();
    Ok(Ownership {
        tokens: all.remove(&location.to_string()).unwrap_or_default(),
        manifest: numbers.next().unwrap_or(0),
        damage_report: numbers.next().unwrap_or(0),
    })
}

/// Stores it durably.
pub fn keep_ownership(layout: &Layout, location: &Location, ownership: &Ownership) -> Result<()> {
    let mut all = all_tokens(layout)?;
    all.insert(location.to_string(), ownership.tokens.clone());
    all.insert(numbers_key(location), vec![ownership.manifest, ownership.damage_report]);
    write(layout, &tokens_file(layout), all)
}
