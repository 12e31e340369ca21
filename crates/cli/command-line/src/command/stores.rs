//! How commands reach a store. Credentials come from the environment, a file or a role, never from the command line.

mod arguments;
mod environment;
mod resolution;
#[cfg(test)]
mod tests;

use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use object_store::{Access, Account, Location, Patience, Store};
use units::ByteCount;

pub use arguments::AccessArguments;
use backup_service::{config, explain};
use cluster_config::layout::Layout;
use environment::Environment;
use resolution::Target;

/// The variable in which root's `up` passes resolved settings to the `up` of the cluster's user, as JSON. That user has another
/// working directory and home, and cannot read root's credentials files.
pub(super) const RESOLVED_ACCESS: &str = "BOREALIS_RESOLVED_ACCESS";
/// No daemon inherits these variables.
pub(super) const SECRET_VARIABLES: [&str; 4] = [
    environment::SECRET,
    environment::TOKEN,
    environment::CONTAINER_TOKEN,
    RESOLVED_ACCESS,
];
/// How often a command says how far it is.
const TELLING_PAUSE: Duration = Duration::from_secs(2);
const RETRY_MINUTES: u64 = 5;
/// A command that gives up loses its work, so it waits much longer than a daemon does.
pub(super) const PATIENCE: Patience = Patience {
    timeout: Duration::from_secs(60 * RETRY_MINUTES),
    on_outage: |error| eprintln!("warning: {error}; retrying for up to {RETRY_MINUTES} minutes"),
};

impl AccessArguments {
    /// The store at `location`, or else that of the cluster's backup.
    pub(super) fn open(&self, layout: &Layout, location: Option<&Location>) -> Result<(Location, Box<dyn Store>)> {
        let (location, access) = self.reach(layout, location)?;
        open(&location, &access).map(|store| (location, store))
    }

    /// The URL and the settings of that store. The cluster's backup keeps its stored URL, however `location` spells it.
    pub(super) fn reach(&self, layout: &Layout, location: Option<&Location>) -> Result<(Location, Access)> {
        let (location, target) = match location {
            Some(location) => match config::load(layout)?.map(|config| config.settings) {
                Some(backup) if backup.location.is_same(location) => (
                    backup.location,
                    Target::NamedBackup(with_owners_rights(layout, backup.access)?),
                ),
                _ => (location.clone(), Target::NewBucket),
            },
            None => {
                let backup = config::require(layout)?.settings;
                (
                    backup.location,
                    Target::DefaultBackup(with_owners_rights(layout, backup.access)?),
                )
            }
        };
        let is_folder = matches!(location, Location::Folder(_));
        Ok((
            location,
            self.resolve(if is_folder { &Target::Folder } else { &target })?,
        ))
    }

    /// The settings with which a share link is followed.
    pub(super) fn for_link(&self) -> Result<Access> {
        self.resolve(&Target::Link)
    }

    fn resolve(&self, target: &Target) -> Result<Access> {
        let environment = Environment::of_process();
        if let Some(resolved) = environment.get(RESOLVED_ACCESS) {
            // The parser's message may quote a secret.
            return serde_json::from_str(&resolved)
                .map_err(|_| anyhow!("{RESOLVED_ACCESS} is invalid\nhint:  unset it"));
        }
        let (access, notes) = resolution::resolve(self, &environment, target)?;
        notes.iter().for_each(|note| eprintln!("note: {note}"));
        Ok(access)
    }
}

/// Opens a store for a command.
pub(super) fn open(location: &Location, access: &Access) -> Result<Box<dyn Store>> {
    location
        .open_with(access, PATIENCE)
        .map_err(|error| explain(error.into()))
}

/// The cluster's user can edit stored settings, so root reads the secret files that they name as that user.
fn with_owners_rights(layout: &Layout, mut stored: Access) -> Result<Access> {
    if rustix::process::geteuid().is_root() {
        let owner = std::fs::metadata(layout.home().directory())?;
        stored.read_as = Some(Account {
            user: owner.uid(),
            group: owner.gid(),
        });
    }
    Ok(stored)
}

/// Warns if daemons will depend on credentials that nothing renews.
pub(super) fn warn_if_expiring(access: &Access, consequence: &str) {
    if access.has_expiring_key() {
        eprintln!("warning: these credentials are temporary, and {consequence} when they expire");
        eprintln!("hint:  use a long-term key, or --credential-source for renewable credentials");
    }
}

/// Says now and then how many bytes of how many are done.
pub(super) fn progress(what: &str) -> impl FnMut(u64, u64) {
    let mut told = Instant::now();
    move |done, all| {
        if TELLING_PAUSE <= told.elapsed() {
            told = Instant::now();
            eprintln!("{what} {} of {}", ByteCount(done.min(all)), ByteCount(all));
        }
    }
}
