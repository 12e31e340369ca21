//! The backup that a new cluster gets without asking: one day of history in the default store.
//!
//! It becomes an ordinary backup with the first `backup on` or `backup to`.

use anyhow::Result;
use backup_service::{config, left_repository};
use cluster_records::backup::{AUTOMATIC_KEEP_SECONDS, BackupSettings};
use cluster_records::files::remove_file;
use cluster_records::layout::{Cluster, Layout, write_atomically};
use control_api::Error;
use control_api::backups::{BackUpToDefaultStore, DisableBackup};
use object_store::{Access, Location};

use super::{continuous, default_store, pruning};
use crate::context::{Change, Context, WithoutSteps};
use crate::stores::{self, Remembered};

/// In a new directory, from its creation until its first cluster has the backup.
pub(crate) const PENDING_FILE: &str = "automatic-backup.pending";

/// Makes a start of this new directory begin the backup, also if this one is interrupted.
pub(crate) fn request(home: &Layout) -> Result<()> {
    write_atomically(&home.directory().join(PENDING_FILE), b"")
}

/// Begins the backup that [`request`] has asked for. The writer must answer.
pub(crate) fn start_requested(context: &Context<'_>) -> Result<()> {
    let file = context.home.directory().join(PENDING_FILE);
    if file.try_exists()? && (!Cluster::load(context.home)?.exists() || start(context, context.home)?) {
        remove_file(&file)?;
    }
    Ok(())
}

/// Begins a new cluster's backup, unless it has one. Returns whether it has one now. Without it, the cluster is still usable.
pub(crate) fn start(context: &Context<'_>, layout: &Layout) -> Result<bool> {
    let name = layout.name();
    if let Err(error) = config::exists(layout).and_then(|exists| if exists { Ok(()) } else { place(context, layout) }) {
        let Error { message, hint, .. } = Error::from(error);
        let remedy = hint.map_or(String::new(), |hint| format!("{hint}, and "));
        context.warn(format!(
            "the backup of {name} has not started: {message}; {remedy}`borealis backup on --cluster {name}` starts it"
        ));
    }
    config::exists(layout)
}

/// Lets the backup write a repository in the present default store.
fn place(context: &Context<'_>, layout: &Layout) -> Result<()> {
    let (observer, name) = (&WithoutSteps(context.observer), layout.name());
    // The operation starts a runtime of its own, and the caller may be in one.
    let configure = || {
        let context = &Context {
            cluster: Some(name),
            idempotency_key: None,
            observer,
            ..*context
        };
        let keep_seconds = Some(AUTOMATIC_KEEP_SECONDS);
        let request = default_store::new_repository(context, &BackUpToDefaultStore { keep_seconds })?;
        continuous::configure(context, &request, true).map(drop)
    };
    std::thread::scope(|scope| scope.spawn(configure).join()).expect("an operation does not panic")
}

/// Continues the automatic backups in the default store, after that has changed.
pub(super) fn follow_default_store(context: &Context<'_>, store: &Location) -> Result<()> {
    for (layout, settings) in all(context.home)? {
        if !store.contains(&settings.location) {
            place(context, &layout)?;
            note_left_repository(context, &layout, &settings.location);
        }
    }
    Ok(())
}

/// Ends the automatic backups in the directory's own folder, which other hosts could not continue.
pub(crate) fn stop_local(context: &Context<'_>) -> Result<()> {
    if Remembered::load(context.home)?.default.is_some() {
        return Ok(());
    }
    for (layout, _) in all(context.home)? {
        let cluster = Some(layout.name());
        DisableBackup.apply(&Context { cluster, ..*context })?;
        context.warn(format!(
            "the automatic backup of {} has stopped, because other hosts cannot use this directory; \
             run `borealis backup store set URL`, and then `borealis backup on` for each cluster",
            layout.name()
        ));
    }
    Ok(())
}

pub(super) fn note_left_repository(context: &Context<'_>, layout: &Layout, left: &Location) {
    let until = match left.is_inside(context.home.directory()) {
        true => "the new repository has a day of history".to_owned(),
        false => format!("`borealis backup prune {left} --history`"),
    };
    context.note(format!(
        "the earlier times of {} stay in {left} until {until}",
        layout.name()
    ));
}

/// The automatic backup that a cluster writes, if it has one.
pub(super) fn of(layout: &Layout) -> Result<Option<BackupSettings>> {
    let config = config::load(layout)?.filter(|config| config.settings.is_automatic && !config.is_of_original);
    Ok(config.map(|config| config.settings))
}

/// The repositories whose history is deleted with a cluster.
pub(crate) fn repositories(layout: &Layout) -> Result<Vec<(Location, Access)>> {
    let present = of(layout)?.map(|settings| (settings.location, settings.access));
    let left = left_repository::find(layout)?.map(|folder| (Location::Folder(folder), Access::default()));
    Ok(present.into_iter().chain(left).collect())
}

/// Deletes the history of a cluster that was removed. Its snapshots stay.
pub(crate) fn delete_history(context: &Context<'_>, location: &Location, access: &Access) {
    let pruned =
        stores::open(location, access).and_then(|store| pruning::prune(context, (location, &*store), &[], true));
    let why = match pruned {
        Ok(pruned) if !pruned.is_deferred => return,
        Ok(_) => "a restore or a share link may need it".to_owned(),
        Err(error) => Error::from(error).message,
    };
    context.note(format!(
        "the automatic backup stays until `borealis backup prune {location} --history`: {why}"
    ));
}

fn all(home: &Layout) -> Result<Vec<(Layout, BackupSettings)>> {
    let mut backups = Vec::new();
    for (layout, _) in config::all(home)? {
        backups.extend(of(&layout)?.map(|settings| (layout, settings)));
    }
    Ok(backups)
}
