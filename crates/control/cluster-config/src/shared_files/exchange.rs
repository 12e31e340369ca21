//! Carries out the three-way decisions for one set of files: first in the store, then on this host.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use anyhow::{Context, Result};
use cluster_records::{events, records};
use control_api::clusters::Event;
use control_api::{Error, error, require};
use metadata_store::{Store, Transaction};
use serde::{Deserialize, Serialize};

use super::local::{self, LocalFiles, RESTORE_PREFIX, is_of_instance, path_of};
use super::record::{self, CONTENTS_BYTES_MAX, Contents, Index};
use super::version::{Action, Digest, Version, decide};

/// How often an exchange begins again because another host has committed meanwhile.
const ATTEMPTS_MAX: usize = 16;
/// The problems that one host reports.
const PROBLEMS_MAX: usize = 16;
/// The deleted restore sources that the index remembers. One that a returning host publishes again is deleted again.
const DELETED_SOURCES_MAX: usize = 32;

/// What a host has last synchronized.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Synchronized {
    /// `None` before the first exchange.
    scope: Option<String>,
    /// The first exchange has begun to write files, and has not ended.
    is_partial: bool,
    files: BTreeMap<String, Base>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Base {
    version: Version,
    /// The local file at that time. It differs from the version if the translation for this host is not reversible.
    local: Option<Digest>,
}

/// The decision about one file.
struct Step {
    name: String,
    local: Option<Vec<u8>>,
    action: Action,
}

pub(super) struct Exchange<'a> {
    store: &'a dyn Store,
    files: &'a LocalFiles<'a>,
    host: &'a str,
}

impl Synchronized {
    pub(super) fn load(files: &LocalFiles<'_>) -> Result<Synchronized> {
        let path = files.state_file();
        let text = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Synchronized::default()),
            text => text.with_context(|| format!("read {}", path.display()))?,
        };
        serde_json::from_slice(&text).with_context(|| {
            error!(InvalidConfiguration, "{} cannot be understood", path.display(); "delete it; the agent writes it again")
        })
    }

    pub(super) fn is_complete(&self, files: &LocalFiles<'_>) -> Result<bool> {
        match &self.scope {
            Some(scope) => Ok(scope == files.scope() && !self.is_partial),
            None => files.is_origin(),
        }
    }

    fn save(&self, files: &LocalFiles<'_>) -> Result<()> {
        local::write_private(&files.state_file(), &serde_json::to_vec(self)?)
    }

    fn version(&self, name: &str) -> Option<&Version> {
        self.files.get(name).map(|base| &base.version)
    }
}

impl<'a> Exchange<'a> {
    pub(super) fn new(store: &'a dyn Store, files: &'a LocalFiles<'a>, host: &'a str) -> Exchange<'a> {
        Exchange { store, files, host }
    }

    /// Returns whether this host has the complete files.
    pub(super) fn run(&self) -> Result<bool> {
        for _ in 0..ATTEMPTS_MAX {
            let (index, state) = (
                Index::read(self.store, self.files.scope())?,
                Synchronized::load(self.files)?,
            );
            let is_complete = state.is_complete(self.files)?;
            // A host that has missed the removal of a cluster does not bring its secrets back.
            let can_exchange = index.exists() || (is_complete && self.is_registered()?);
            if !can_exchange {
                return Ok(is_complete);
            }
            let state = if is_complete {
                state
            } else {
                self.begin_first_download()?
            };
            if self.attempt(index, state)? {
                return Ok(true);
            }
        }
        Err(busy().into())
    }

    /// Commits a new version of one file, and then downloads it.
    pub(super) fn update(&self, name: &str, change: impl Fn(Option<&[u8]>) -> Result<Option<Vec<u8>>>) -> Result<()> {
        let scope = self.files.scope();
        for _ in 0..ATTEMPTS_MAX {
            self.run()?;
            let mut index = Index::read(self.store, scope)?;
            require!(index.exists(), Unavailable, "the metadata store does not have the cluster's settings yet"; "try again");
            let mut contents = record::read_contents(self.store, scope)?;
            let content = change(contents.get(name).map(Vec::as_slice))?;
            require!(record::set_content(&mut contents, name, content.as_deref())?, LimitExceeded, "{}", no_room(name);
                "move large files out of the cluster's directory, and provide them on each host");
            let version = Version::derived(index.files.get(name), content.as_deref().map(Digest::of));
            index.files.insert(name.to_owned(), version.clone());
            if index.commit(self.store, scope, &contents, Transaction::default())? {
                let mut state = Synchronized::load(self.files)?;
                state
                    .files
                    .insert(name.to_owned(), self.write(name, &version, &contents)?);
                return state.save(self.files);
            }
        }
        Err(busy().into())
    }

    fn is_registered(&self) -> Result<bool> {
        let prefix = format!("desired/{}/cluster/", self.files.scope());
        Ok(self.files.cluster.is_none() || !records::read(self.store, &prefix)?.is_empty())
    }

    /// Without this record, a host that crashes halfway would take itself for the origin of the files.
    fn begin_first_download(&self) -> Result<Synchronized> {
        let state = Synchronized {
            scope: Some(self.files.scope().to_owned()),
            is_partial: true,
            files: BTreeMap::new(),
        };
        state.save(self.files).map(|()| state)
    }

    /// Returns `false` if the store or a file has changed meanwhile.
    fn attempt(&self, stored: Index, before: Synchronized) -> Result<bool> {
        let (scope, mut problems) = (self.files.scope(), self.files.conflicts()?);
        let mut steps = self.decide_all(&stored, &before, &mut problems)?;
        let (mut index, mut contents) = (self.without_obsolete(stored.clone()), Contents::new());
        self.report(&mut index, &problems);
        if index != stored || steps.iter().any(|step| step.action != Action::Keep) {
            contents = record::read_contents(self.store, scope)?;
            if Index::read(self.store, scope)? != stored {
                return Ok(false);
            }
            contents.retain(|name, _| index.files.contains_key(name));
        }
        for step in steps
            .extract_if(.., |step| step.action == Action::Publish)
            .collect::<Vec<_>>()
        {
            if !record::set_content(&mut contents, &step.name, step.local.as_deref())? {
                problems.push(no_room(&step.name));
                continue;
            }
            let version = Version::derived(before.version(&step.name), step.local.as_deref().map(Digest::of));
            index.files.insert(step.name.clone(), version);
            index.generation = index.generation.max(self.generation());
            steps.push(step);
        }
        self.report(&mut index, &problems);
        let events = self.conflict_events(&steps)?;
        if (index != stored || !events.put.is_empty()) && !index.commit(self.store, scope, &contents, events)? {
            return Ok(false);
        }
        let mut state = before.clone();
        state.scope = Some(scope.to_owned());
        state.files.retain(|name, _| index.files.contains_key(name));
        // What is published is remembered even if a write fails. A file is written before the one that includes it.
        steps.sort_by_key(|step| match step.action {
            Action::Keep | Action::Publish => 0,
            _ if !contents.contains_key(&step.name) => 3,
            _ => 1 + u8::from(step.local.is_some()),
        });
        let applied = self.apply(&steps, &index, &contents, &mut state);
        state.is_partial &= !matches!(applied, Ok(true));
        if state != before {
            state.save(self.files)?;
        }
        applied
    }

    fn decide_all(&self, index: &Index, state: &Synchronized, problems: &mut Vec<String>) -> Result<Vec<Step>> {
        let mut names = self.files.names(problems)?;
        names.extend(index.files.keys().chain(state.files.keys()).cloned());
        let mut steps = Vec::new();
        for name in names.into_iter().filter(|name| self.files.shares(name)) {
            let local = match self.files.read(&name) {
                Ok(local) => local,
                Err(error) => {
                    problems.push(format!("{} is not synchronized: {error:#}", path_of(&name)));
                    continue;
                }
            };
            let (base, stored) = (state.files.get(&name), index.files.get(&name));
            let digest = local.as_deref().map(Digest::of);
            let digest = base
                .filter(|base| base.local == digest)
                .map_or(digest, |base| base.version.digest);
            let action = match decide(digest, state.version(&name), stored) {
                Action::Keep => Action::Keep,
                // A new host has nothing of its own.
                _ if state.is_partial => Action::Download,
                _ if local.is_none() && self.files.is_required(&name) => Action::Download,
                Action::Conflict if base.is_none() && local::may_be_default(&name) => Action::Download,
                // The instance may have been removed in the later generation.
                Action::Publish
                    if stored.is_none() && is_of_instance(&name) && self.generation() < index.generation =>
                {
                    continue;
                }
                action => action,
            };
            steps.push(Step { name, local, action });
        }
        Ok(steps)
    }

    /// Writes the local files. Returns `false` if one was edited since it was read.
    fn apply(&self, steps: &[Step], index: &Index, contents: &Contents, state: &mut Synchronized) -> Result<bool> {
        for Step { name, local, action } in steps {
            let version = index.files.get(name).cloned().unwrap_or_default();
            let base = match action {
                Action::Keep | Action::Publish => Base {
                    version,
                    local: local.as_deref().map(Digest::of),
                },
                _ if self.files.read(name)? != *local => return Ok(false),
                Action::Download => self.write(name, &version, contents)?,
                Action::Conflict => {
                    tracing::warn!(
                        file = name,
                        "settings.conflict: the version of another host replaces the local change"
                    );
                    self.files
                        .keep_conflict(name, version.number, local.as_deref().unwrap_or_default())?;
                    self.write(name, &version, contents)?
                }
            };
            if index.files.contains_key(name) {
                state.files.insert(name.clone(), base);
            }
        }
        Ok(true)
    }

    fn write(&self, name: &str, version: &Version, contents: &Contents) -> Result<Base> {
        let content = contents.get(name).map(Vec::as_slice);
        self.files.write(name, content)?;
        Ok(Base {
            version: version.clone(),
            local: self.files.as_written(name, content)?.as_deref().map(Digest::of),
        })
    }

    fn generation(&self) -> u64 {
        self.files.cluster.map_or(0, |cluster| cluster.generation)
    }

    /// Drops the files of removed instances, and the deleted restore sources once there are too many.
    fn without_obsolete(&self, mut index: Index) -> Index {
        let is_removed = |name: &String| is_of_instance(name) && !self.files.shares(name);
        if index.generation < self.generation() && index.files.keys().any(is_removed) {
            index.files.retain(|name, _| !is_removed(name));
            index.generation = self.generation();
        }
        let is_deleted_source =
            |name: &str, version: &Version| name.starts_with(RESTORE_PREFIX) && version.digest.is_none();
        if DELETED_SOURCES_MAX
            < index
                .files
                .iter()
                .filter(|(name, version)| is_deleted_source(name, version))
                .count()
        {
            index.files.retain(|name, version| !is_deleted_source(name, version));
        }
        index
    }

    fn report(&self, index: &mut Index, problems: &[String]) {
        index.problems.remove(self.host);
        if !problems.is_empty() {
            let reported = problems.iter().take(PROBLEMS_MAX).cloned().collect();
            index.problems.insert(self.host.to_owned(), reported);
        }
    }

    fn conflict_events(&self, steps: &[Step]) -> Result<Transaction> {
        let mut transaction = Transaction::default();
        for step in steps
            .iter()
            .filter(|step| step.action == Action::Conflict)
            .take(PROBLEMS_MAX)
        {
            let (file, host) = (path_of(&step.name), self.host);
            let message = format!(
                "{file} was changed on {host} and on another host; {host} keeps its version in config/conflicts"
            );
            events::add(
                &mut transaction,
                &Event::now(self.files.layout.name(), "settings-conflict", message),
            )?;
        }
        Ok(transaction)
    }
}

fn no_room(name: &str) -> String {
    format!(
        "{} is not synchronized: a cluster's shared files are limited to {} MiB",
        path_of(name),
        CONTENTS_BYTES_MAX >> 20
    )
}

fn busy() -> Error {
    error!(Busy, "the settings keep changing on other hosts"; "try again")
}
