//! What a cluster's directory knows of its backup. Both files are among its secrets.
//!
//! Invariant: each says which directory it was written in, and counts for nothing in a copy.
//! With several hosts both change in the metadata store first, so that the next writer's host continues the repository.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use archive::Ownership;
use control_api::{Error, error, require};
use object_store::Location;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use cluster_config::setup::write_secret;
use cluster_config::shared_files::{self, BACKUP_SETTINGS, BACKUP_TOKENS};
use cluster_records::backup::BackupSettings;
use cluster_records::files::remove_file;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::place::Place;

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
    layout.directory().join(BACKUP_SETTINGS)
}

fn tokens_file(layout: &Layout) -> PathBuf {
    layout.directory().join(BACKUP_TOKENS)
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

/// The directory's clusters that have a backup.
pub fn all(home: &Layout) -> Result<Vec<(Layout, BackupSettings)>> {
    let mut backups = Vec::new();
    for (layout, _) in home.clusters()?.into_iter().filter(|(_, cluster)| cluster.exists()) {
        backups.extend(load(&layout)?.map(|config| (layout, config.settings)));
    }
    Ok(backups)
}

/// The directory's cluster that is backed up to this repository.
pub fn writer_of(home: &Layout, repository: &Location) -> Result<Option<(Layout, BackupSettings)>> {
    Ok(all(home)?
        .into_iter()
        .find(|(_, settings)| settings.location.is_same(repository)))
}

/// The error for a cluster that has no backup.
pub fn missing(layout: &Layout) -> Error {
    error!(NotFound, "{} has no backup", layout.name(); "`borealis backup to URL` starts one")
}

/// The cluster has this backup from now on.
pub fn store(layout: &Layout, settings: &BackupSettings) -> Result<()> {
    if layout.hosts_file().try_exists()? {
        return shared_files::update(layout, BACKUP_SETTINGS, |_| shared_form(settings));
    }
    write(layout, &settings_file(layout), settings)
}

/// It has none. The tokens stay: it may go on with the same archive later.
pub fn remove(layout: &Layout) -> Result<()> {
    if layout.hosts_file().try_exists()? {
        return shared_files::update(layout, BACKUP_SETTINGS, |_| Ok(None));
    }
    remove_file(&settings_file(layout))
}

/// Continues the backup at the location that `moved` returns for its repository, which has come along with the directory.
pub(super) fn relocate(layout: &Layout, moved: impl Fn(&Location) -> Option<Location>) -> Result<()> {
    let Some(Config {
        settings,
        is_of_original,
    }) = load(layout)?
    else {
        return Ok(());
    };
    let Some(location) = moved(&settings.location).filter(|location| is_of_original || *location != settings.location)
    else {
        return Ok(());
    };
    let (mut tokens, _) = read::<Tokens>(layout, &tokens_file(layout))?.unwrap_or_default();
    if tokens.contains_key(&settings.location.to_string()) {
        let ownership = take_ownership(&mut tokens, &settings.location);
        keep_ownership(layout, &location, &Ownership::default(), &ownership)?;
    }
    store(layout, &BackupSettings { location, ..settings })
}

/// The fields are in the order in which a host reads them from its file.
fn shared_form(value: &impl Serialize) -> Result<Option<Vec<u8>>> {
    Ok(Some(serde_json::to_value(value)?.to_string().into_bytes()))
}

fn all_tokens(layout: &Layout) -> Result<Tokens> {
    if layout.hosts_file().try_exists()?
        && let Some(stored) =
            shared_files::stored(&layout.store()?, &Cluster::load(layout)?.identity.id, BACKUP_TOKENS)?
    {
        return Ok(serde_json::from_slice(&stored)?);
    }
    let own = read(layout, &tokens_file(layout))?.filter(|(_, is_copy)| !is_copy);
    Ok(own.map(|(tokens, _)| tokens).unwrap_or_default())
}

/// The key of the numbers of the newest manifest and damage report in a store. Earlier releases do not write it.
fn numbers_key(location: &Location) -> String {
    format!("numbers of {location}")
}

/// What this directory has written to the store.
pub fn ownership(layout: &Layout, location: &Location) -> Result<Ownership> {
    Ok(take_ownership(&mut all_tokens(layout)?, location))
}

/// The URLs of the repositories to which the cluster was backed up before, except folders that are empty or gone.
pub fn earlier_repositories(layout: &Layout) -> Result<Vec<String>> {
    let (tokens, _) = read::<Tokens>(layout, &tokens_file(layout))?.unwrap_or_default();
    let present = load(layout)?.map(|config| config.settings.location);
    let may_have_data = |location: &Location| match location {
        _ if present.as_ref().is_some_and(|present| present.is_same(location)) => false,
        Location::Folder(folder) => match std::fs::read_dir(folder.join(archive::Manifest::FOLDER)) {
            Ok(mut manifests) => manifests.next().is_some(),
            Err(error) => error.kind() != ErrorKind::NotFound,
        },
        Location::Bucket { .. } => true,
    };
    Ok(tokens
        .into_keys()
        .filter(|key| key.parse().is_ok_and(|location| may_have_data(&location)))
        .collect())
}

fn take_ownership(all: &mut Tokens, location: &Location) -> Ownership {
    let mut numbers = all.remove(&numbers_key(location)).into_iter().flatten();
    Ownership {
        tokens: all.remove(&location.to_string()).unwrap_or_default(),
        manifest: numbers.next().unwrap_or(0),
        damage_report: numbers.next().unwrap_or(0),
    }
}

/// Stores it durably. It fails if the backup process of another host has changed it since it was `previous`.
pub fn keep_ownership(layout: &Layout, location: &Location, previous: &Ownership, ownership: &Ownership) -> Result<()> {
    let updated = |mut all: Tokens| {
        all.insert(location.to_string(), ownership.tokens.clone());
        all.insert(numbers_key(location), vec![ownership.manifest, ownership.damage_report]);
        all
    };
    if !layout.hosts_file().try_exists()? {
        return write(layout, &tokens_file(layout), updated(all_tokens(layout)?));
    }
    shared_files::update(layout, BACKUP_TOKENS, |stored| {
        let mut all = stored.map_or(Ok(Tokens::new()), serde_json::from_slice)?;
        require!(
            take_ownership(&mut all, location) == *previous,
            Busy,
            "the backup process of another host has written to the repository"
        );
        shared_form(&updated(all))
    })
}
