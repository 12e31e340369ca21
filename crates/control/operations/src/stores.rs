//! How operations reach an object store. Credentials come from the caller's environment, a file or a role.

mod environment;
mod outages;
mod remembered;
mod resolution;
#[cfg(test)]
mod tests;

use std::os::unix::fs::MetadataExt;

use anyhow::Result;
use backup_service::{config, explain};
use cluster_records::layout::Layout;
pub(crate) use control_api::backups::RESOLVED_ACCESS;
use control_api::backups::{SourceKind, StoreOptions};
use control_api::{error, require};
use object_store::{Access, Account, Location, Store};

use crate::context::Context;
use environment::Environment;
pub(crate) use outages::{PATIENCE, report_outages};
pub(crate) use remembered::Remembered;
use resolution::Target;

/// No daemon inherits these variables.
pub(crate) const SECRET_VARIABLES: [&str; 5] = [
    control_api::clusters::IMPORT_PASSWORD_VARIABLE,
    environment::SECRET,
    environment::TOKEN,
    object_store::CONTAINER_TOKEN_VARIABLE,
    RESOLVED_ACCESS,
];

/// Parses the URL of a store. The error does not quote it, because it may hold a password.
pub(crate) fn location(url: &str) -> Result<Location> {
    Ok(url
        .parse()
        .map_err(|why| error!(InvalidArgument, "the store's URL is invalid: {why}"))?)
}

/// The URL and the settings of the store at `location`, or else of the cluster's backup.
///
/// The cluster's backup keeps its stored URL, however `location` spells it.
pub(crate) fn reach(
    context: &Context<'_>,
    layout: &Layout,
    options: &StoreOptions,
    location: Option<&Location>,
) -> Result<(Location, Access)> {
    let (location, target) = match location {
        Some(bucket @ Location::Bucket { .. }) if options.credential_source == Some(SourceKind::Stored) => {
            let stored = remembered::stored_access(context.home, bucket)?;
            (
                bucket.clone(),
                Target::DefaultBackup(with_owners_rights(layout, stored)?),
            )
        }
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
    let access = resolve(context, options, if is_folder { &Target::Folder } else { &target })?;
    Ok((location, access))
}

/// The settings of a new default store. If it is remembered, omitted options keep their values.
pub(crate) fn for_default_store(context: &Context<'_>, options: &StoreOptions, location: &Location) -> Result<Access> {
    match Remembered::load(context.home)?.access(location) {
        Some(stored)
            if matches!(location, Location::Bucket { .. }) && options.credential_source != Some(SourceKind::Stored) =>
        {
            resolve(
                context,
                options,
                &Target::NamedBackup(with_owners_rights(context.home, stored.clone())?),
            )
        }
        _ => Ok(reach(context, context.home, options, Some(location))?.1),
    }
}

/// The settings with which a share link is followed.
pub(crate) fn for_link(context: &Context<'_>, options: &StoreOptions) -> Result<Access> {
    resolve(context, options, &Target::Link)
}

/// The settings of a bucket that SQL uses.
pub(crate) fn for_sql(context: &Context<'_>, options: &StoreOptions, is_keyless: bool) -> Result<Access> {
    resolve_apart(
        context,
        options,
        if is_keyless {
            &Target::KeylessBucket
        } else {
            &Target::NewBucket
        },
    )
}

/// The settings of a model or a function.
pub(crate) fn for_service(context: &Context<'_>, options: &StoreOptions) -> Result<Access> {
    resolve_apart(context, options, &Target::Service)
}

/// Opens a store with the retry policy of operations.
pub(crate) fn open(location: &Location, access: &Access) -> Result<Box<dyn Store>> {
    location
        .open_with(access, PATIENCE)
        .map_err(|error| explain(error.into()))
}

/// Warns if daemons will depend on credentials that nothing renews.
pub(crate) fn warn_if_expiring(context: &Context<'_>, access: &Access, consequence: &str) {
    if access.has_expiring_key() {
        context.warn(format!(
            "these credentials are temporary, and {consequence} when they expire; \
             use a long-term key, or --credential-source for renewable credentials"
        ));
    }
}

/// SQL never gets the credentials that are stored for backups.
fn resolve_apart(context: &Context<'_>, options: &StoreOptions, target: &Target) -> Result<Access> {
    require!(options.credential_source != Some(SourceKind::Stored), InvalidArgument,
        "--credential-source stored applies only to backups"; "name other credentials");
    resolve(context, options, target)
}

fn resolve(context: &Context<'_>, options: &StoreOptions, target: &Target) -> Result<Access> {
    if let Some(resolved) = Environment(options).get(RESOLVED_ACCESS) {
        // The parser's message may quote a secret.
        let invalid = |_| error!(InvalidArgument, "{RESOLVED_ACCESS} is invalid"; "unset it");
        return Ok(serde_json::from_str(&resolved).map_err(invalid)?);
    }
    let (access, notes) = resolution::resolve(options, target)?;
    notes.into_iter().for_each(|note| context.note(note));
    Ok(access)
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
