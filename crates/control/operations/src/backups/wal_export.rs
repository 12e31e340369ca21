//! Reassembles PostgreSQL's WAL files from the storage nodes.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, Result};
use cluster_records::engine_name::{EngineFacts, Feature};
use cluster_records::layout::{Cluster, Layout};
use compute::log::LogError;
use compute_postgresql::log_export::{ExportError, FilesError, export};
use control_api::backups::{ExportWal, WalExported};
use control_api::{Error, ErrorCode, Plan, error, require};
use daemon_clients::probe;
use units::Lsn;
use volume::VolumeDescriptor;

use crate::context::{Change, Context, block_on};

impl Change for ExportWal {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        check(&context.layout()?, self)?;
        let shown =
            |lsn: Option<u64>, default: &str| lsn.map_or(default.to_owned(), |lsn| Lsn::from_raw(lsn).to_string());
        let from = shown(self.from_lsn, "the oldest retained record");
        let to = shown(self.to_lsn, "the newest durable record");
        let directory = self.directory.display();
        Ok(Plan::new(format!("write the WAL from {from} to {to} into {directory}")))
    }

    fn apply(self, context: &Context<'_>) -> Result<WalExported> {
        let layout = context.layout()?;
        let (descriptor, caller) = (check(&layout, &self)?, probe::caller(&layout)?);
        let range = (self.from_lsn.map(Lsn::from_raw), self.to_lsn.map(Lsn::from_raw));
        let mut progress = |from: Lsn, at: Lsn, to: Lsn| {
            let [done, total] = [at.min(to), to].map(|end| end.raw().saturating_sub(from.raw()));
            context.progress("exported", done, total);
        };
        let exported = block_on(async {
            let exported = export(&descriptor, &caller, range, &self.directory, &mut progress).await;
            Ok(exported.map_err(explain)?)
        })?;
        Ok(WalExported {
            from_lsn: exported.from.to_string(),
            to_lsn: exported.to.to_string(),
            records: exported.records,
            files: exported.files,
            directory: self.directory,
        })
    }
}

/// Checks what is known without the storage nodes, and returns the volume.
fn check(layout: &Layout, request: &ExportWal) -> Result<VolumeDescriptor> {
    Cluster::load(layout)?.engine.require(Feature::LogExport)?;
    let directory = &request.directory;
    require!(
        directory.is_absolute(),
        InvalidArgument,
        "the path {} is not absolute",
        directory.display()
    );
    require_empty(directory).map_err(|error| explain(error.into()))?;
    if let Some((from, to)) = request.from_lsn.zip(request.to_lsn).filter(|(from, to)| to <= from) {
        let (from, to) = (Lsn::from_raw(from), Lsn::from_raw(to));
        return Err(explain(ExportError::Empty { from, to }).into());
    }
    let descriptor = block_on(async { probe::descriptor(&layout.control()).await })?;
    descriptor.context(error!(InvalidState, "the cluster has no volume yet"; "`borealis up` creates it"))
}

fn require_empty(directory: &Path) -> Result<(), FilesError> {
    let path = directory.to_owned();
    match std::fs::read_dir(directory).map(|mut entries| entries.next()) {
        Ok(Some(_)) => Err(FilesError::NotEmpty(path)),
        Err(error) if error.kind() != ErrorKind::NotFound => Err(FilesError::Io { path, error }),
        _ => Ok(()),
    }
}

fn explain(error: ExportError) -> Error {
    const DIRECTORY_HINT: &str = "use --into to name an empty directory on a disk with enough free space";
    let (code, hint) = match &error {
        ExportError::BelowFloor { .. } => (
            ErrorCode::NotRestorable,
            "`borealis retention` shows for how long WAL is kept, and can extend that period for the future",
        ),
        ExportError::Log(LogError::Collected { .. }) => (
            ErrorCode::NotRestorable,
            "the WAL expired during the export: specify a later --from, or keep it longer with `borealis retention`",
        ),
        ExportError::BeyondEnd { .. } => (ErrorCode::InvalidArgument, "omit --to to export all durable WAL"),
        ExportError::Empty { .. } => (
            ErrorCode::InvalidArgument,
            "--from and --to are LSNs such as 0/1A2B3C8, and at least one record must end between them",
        ),
        ExportError::AnotherHistory => (ErrorCode::Busy, "try again in a few seconds"),
        ExportError::Files(FilesError::NotEmpty(_)) => (ErrorCode::AlreadyExists, DIRECTORY_HINT),
        ExportError::Files(FilesError::Io { error, .. }) => match error.kind() {
            ErrorKind::PermissionDenied => (ErrorCode::PermissionDenied, DIRECTORY_HINT),
            ErrorKind::StorageFull => (ErrorCode::LimitExceeded, DIRECTORY_HINT),
            _ => (ErrorCode::InvalidArgument, DIRECTORY_HINT),
        },
        ExportError::Log(_) | ExportError::State(_) => (
            ErrorCode::Unavailable,
            "`borealis status` shows which storage nodes answer",
        ),
        ExportError::Record(_) | ExportError::Engine { .. } | ExportError::Chain(_) => {
            return Error::new(ErrorCode::Corruption, error.to_string());
        }
    };
    Error::new(code, error.to_string()).with_hint(hint)
}
