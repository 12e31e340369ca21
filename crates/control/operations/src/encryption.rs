//! Turns encryption on and rotates keys. An operation only commits a key; the daemons then re-encrypt by themselves.

pub(crate) mod description;
pub(crate) mod local_files;
mod master_keys;
pub(crate) mod progress;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_records::layout::{Cluster, Layout, Stage};
use control_api::encryption::{EnableEncryption, Encryption, EncryptionRequest, EncryptionState, RotateKey};
use control_api::{Plan, error, require};
use daemon_clients::keys::{self, KeyFile, KeySource};
use daemon_clients::wait::Wait;
use serde_json::Value;

use crate::backups::generated_key;
use crate::context::{Change, Context};
use crate::hosts::processes;
use crate::key_options;

/// What a part waits for is reported once nothing has advanced for this long.
const STALL_TIME: Duration = Duration::from_secs(10);

pub(crate) fn dispatch(context: &Context<'_>, request: EncryptionRequest) -> Result<Value> {
    match request {
        EncryptionRequest::DescribeEncryption(request) => context.query(*request),
        EncryptionRequest::EnableEncryption(request) => context.change(*request),
        EncryptionRequest::RotateKey(request) => context.change(*request),
        EncryptionRequest::RelocateMasterKey(request) => context.change(*request),
        EncryptionRequest::GenerateMasterKey(request) => context.change(*request),
        EncryptionRequest::ExportMasterKey(request) => context.change(*request),
        EncryptionRequest::GetDefaultMasterKey(request) => context.query(*request),
        EncryptionRequest::SetDefaultMasterKey(request) => context.change(*request),
    }
}

impl Change for EnableEncryption {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (layout, source) = prepare_encryption(context, self)?;
        context.warn_all(keys::check(&layout, &source)?);
        let consequence = "The instances are restarted. Encryption cannot be turned off, and without the master key, the data and its backups are lost.";
        Ok(Plan::new(format!("encrypt {} under {}", layout.name(), source.master)).with_consequence(consequence))
    }

    fn apply(self, context: &Context<'_>) -> Result<Encryption> {
        let (layout, source) = prepare_encryption(context, &self)?;
        context.warn_all(keys::inherit(&layout, &source, &[])?);
        // A concurrent request may have named another master key.
        require_no_other_key(&layout, &source)?;
        if cluster_records::global::load(&layout)?.is_some() {
            context.warn("this encrypts only this region; run the command in every region of the global database");
        }
        conclude(context, &layout, self.wait)
    }
}

impl Change for RotateKey {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (layout, present, wanted) = prepare_rotation(context, self)?;
        let source = wanted.unwrap_or(present);
        context.warn_all(keys::check(&layout, &source)?);
        Ok(Plan::new(format!(
            "re-encrypt {} with a new data key under {}",
            layout.name(),
            source.master
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Encryption> {
        let (layout, present, wanted) = prepare_rotation(context, &self)?;
        context.warn_all(keys::rotate(&layout, wanted.as_ref())?);
        if wanted.is_some_and(|wanted| wanted.master != present.master) {
            context.note(format!(
                "keep {} until the rotation is complete, and for as long as other clusters, snapshot copies or earlier backups use it",
                present.master
            ));
        }
        conclude(context, &layout, self.wait)
    }
}

/// Repeating the request is allowed, and waits for the same encryption.
fn prepare_encryption(context: &Context<'_>, request: &EnableEncryption) -> Result<(Layout, KeySource)> {
    let (source, layout) = (key_options::parse(context, &request.key)?, ready_cluster(context)?);
    require_no_other_key(&layout, &source)?;
    generated_key::check_new_key(&layout, &source.master)?;
    Ok((layout, source))
}

fn require_no_other_key(layout: &Layout, source: &KeySource) -> Result<()> {
    let Some(present) = KeyFile::record_of(layout)?.map(|record| record.current.source()) else {
        return Ok(());
    };
    require!(present == *source, InvalidState, "{} is already encrypted under {}", layout.name(), present.master;
        "`borealis encryption rotate --key KEY` changes the master key, and `borealis encryption relocate` how it is reached");
    Ok(())
}

/// The cluster, its present master key, and the one that the request names.
fn prepare_rotation(context: &Context<'_>, request: &RotateKey) -> Result<(Layout, KeySource, Option<KeySource>)> {
    let wanted = request
        .key
        .as_ref()
        .map(|key| key_options::parse(context, key))
        .transpose()?;
    let layout = ready_cluster(context)?;
    let record = KeyFile::record_of(&layout)?.ok_or_else(
        || error!(InvalidState, "{} is not encrypted", layout.name(); "`borealis encryption on --key KEY` encrypts it"),
    )?;
    wanted
        .iter()
        .try_for_each(|wanted| generated_key::check_new_key(&layout, &wanted.master))?;
    Ok((layout, record.current.source(), wanted))
}

fn ready_cluster(context: &Context<'_>) -> Result<Layout> {
    let layout = context.layout()?;
    require!(Cluster::load(&layout)?.stage() == Stage::Ready, InvalidState, "{} is being created or removed", layout.name();
        "`borealis jobs` shows the progress");
    keys::refresh(&layout)?;
    Ok(layout)
}

fn conclude(context: &Context<'_>, layout: &Layout, waits: bool) -> Result<Encryption> {
    if waits {
        context.step("the data key is active; existing data is being encrypted, also if this command is interrupted");
        wait_until_complete(context, layout)?;
    }
    description::detailed(layout)
}

fn wait_until_complete(context: &Context<'_>, layout: &Layout) -> Result<()> {
    let (mut last_progress, mut advanced_at, mut reported) = ((0, 0), Instant::now(), BTreeSet::new());
    let owner = keys::owner_of(layout)?;
    let wait = Wait::indefinitely().with_costly_probes();
    loop {
        require!(processes::find(context.home, "agent").is_some(), NotRunning, "the agent has ended before the work was complete";
            "it continues after `borealis up`");
        require!(
            keys::owners(context.home)?.contains_key(&owner),
            NotFound,
            "{} was removed meanwhile",
            layout.name()
        );
        let obstacles = match progress::advance(layout) {
            Ok(encryption) if encryption.state == EncryptionState::Encrypted => return Ok(()),
            Ok(encryption) => {
                if std::mem::replace(&mut last_progress, encryption.progress()) != last_progress {
                    advanced_at = Instant::now();
                    context.progress("encrypted", last_progress.0, last_progress.1);
                }
                let parts = encryption.parts.into_iter();
                parts
                    .filter_map(|part| Some(format!("waiting for {}: {}", part.name, part.waiting_for?)))
                    .collect()
            }
            Err(error) => vec![format!(
                "the progress is unknown: {}",
                control_api::Error::from(error).message
            )],
        };
        for obstacle in obstacles {
            if STALL_TIME < advanced_at.elapsed() && reported.insert(obstacle.clone()) {
                context.note(obstacle);
            }
        }
        wait.pause();
    }
}
