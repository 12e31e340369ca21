//! Describes the metadata store, and replaces one that is lost.
//!
//! Invariants:
//! - The new store is prepared in memory and installed in one step, so no daemon sees an outdated descriptor.
//! - The writers are fenced before the segments' final reports, so nothing that an old store permits can be committed afterwards.

mod segments;

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use cluster_config::desired::shared;
use cluster_config::metadata_key::UnreadableSecrets;
use cluster_records::hosts::{self, ADMISSIONS, Hosts, TOKENS};
use cluster_records::layout::{Layout, Stage};
use cluster_records::metadata;
use cluster_records::records::{self, explain};
use cluster_records::region_files;
use control_api::storage::{
    DescribeMetadata, DiscardSecrets, DiscardedSecrets, MetadataMember, MetadataRecovery, MetadataStore,
    RecoverMetadata,
};
use control_api::{ErrorCode, Plan, error, require};
use metadata_store::recovery::{Draft, SKIPPED_COUNT, Volume};
use metadata_store::{Connection, Incarnation, Snapshot, Store, Transaction};
use units::Epoch;
use volume::VolumeDescriptor;

use crate::context::{Change, Context, Query};
use segments::Survey;

/// A recovery that has passed its checks.
struct Prepared {
    hosts: Hosts,
    source: String,
    incarnation: Incarnation,
    draft: Draft,
    survey: Survey,
}

/// What the segments say about the copy.
#[derive(Default)]
struct Findings {
    corrections: Vec<(Volume, VolumeDescriptor)>,
    unverified: Vec<String>,
}

impl Query for DescribeMetadata {
    fn run(self, context: &Context<'_>) -> Result<MetadataStore> {
        let status = metadata::describe(context.home)?;
        let members = status.members.into_iter().map(|member| MetadataMember {
            host: member.host,
            voter: member.is_voter,
            reachable: member.is_reachable,
        });
        Ok(MetadataStore {
            backend: status.backend.to_string(),
            available: status.is_available,
            leader: status.leader,
            members: members.collect(),
            recoveries: status.incarnation.recoveries_count(),
            problems: status.problems,
        })
    }
}

impl Change for DiscardSecrets {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let secrets = UnreadableSecrets::find(context.home)?;
        context.note(secrets.reason);
        Ok(Plan::new(format!("delete {} encrypted records from the metadata store", secrets.names.len())).with_consequence(
            "Access keys, the AWS API's resources, stored credentials, alarms, subscriptions and jobs are lost. The databases are not changed.",
        ))
    }

    fn apply(self, context: &Context<'_>) -> Result<DiscardedSecrets> {
        let secrets = UnreadableSecrets::find(context.home)?;
        secrets.discard(context.home)?;
        Ok(DiscardedSecrets { records: secrets.names })
    }
}

impl Change for RecoverMetadata {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let action = format!(
            "replace the metadata store with the copy on {}",
            prepare(self, context)?.source
        );
        Ok(Plan::new(action).with_consequence(
            "Configuration changes that the copy lacks are lost, all invitations are revoked, and every writer restarts.",
        ))
    }

    fn apply(self, context: &Context<'_>) -> Result<MetadataRecovery> {
        let Prepared {
            hosts,
            source,
            incarnation,
            draft,
            survey,
        } = prepare(&self, context)?;
        restore_local_state(context.home, &hosts, draft.store())?;
        let epoch = Epoch::from_raw(draft.skip_epochs(survey.promised().raw())?);
        let current = draft.volumes()?.into_iter().filter(|volume| !volume.is_abandoned);
        let current = current.map(|volume| Ok(VolumeDescriptor::parse(&volume.descriptor)?.volume));
        context.step("fencing the writers; if this command is interrupted from now on, run it again");
        let survey = Survey::take(context.home, Some((epoch, current.collect::<Result<_>>()?)))?;
        let Findings {
            corrections,
            unverified,
        } = verify(&self, &draft, &survey)?;
        for (volume, descriptor) in &corrections {
            draft.replace(volume, &descriptor.to_text())?;
        }
        context
            .home
            .store()?
            .install(incarnation, draft.finish()?)
            .map_err(explain)?;
        unverified.iter().for_each(|finding| context.warn(finding));
        Ok(MetadataRecovery {
            host: hosts.own,
            source,
            corrected_volumes: corrections
                .iter()
                .map(|(_, descriptor)| descriptor.volume.to_string())
                .collect(),
            unverified,
        })
    }
}

fn prepare(request: &RecoverMetadata, context: &Context<'_>) -> Result<Prepared> {
    let status = metadata::describe(context.home)?;
    let hosts = Hosts::load(context.home)?.context(
        error!(InvalidState, "a single host keeps no copy of its metadata store";
        "put the newest DIR/control/metadata.redb back, or restore a backup"),
    )?;
    require!(request.force || !status.is_available, InvalidState, "the metadata store is available";
        "if it is older than the volumes, add --force");
    let (source, copy) = latest_copy(context, &hosts)?;
    let incarnation = status
        .incarnation
        .max(Incarnation::of_revision(copy.revision))
        .recovered_on(&hosts.own);
    let (revision, draft, survey) = (copy.revision, Draft::new(copy)?, Survey::take(context.home, None)?);
    region_files::restore(context.home, draft.store(), revision)?;
    verify(request, &draft, &survey)?;
    Ok(Prepared {
        hosts,
        source,
        incarnation,
        draft,
        survey,
    })
}

/// Asks all hosts at once, because some are silent.
fn latest_copy(context: &Context<'_>, hosts: &Hosts) -> Result<(String, Snapshot)> {
    let others = hosts
        .others()
        .map(|(name, _)| (name, hosts::remote_socket(context.home, name, "control")));
    let sockets = others.chain([(&hosts.own, context.home.control_socket())]);
    let asked = Vec::from_iter(sockets.map(|(name, socket)| {
        (
            name,
            std::thread::spawn(move || Connection::without_file(&socket).export()),
        )
    }));
    let mut copies = Vec::new();
    for (name, thread) in asked {
        match thread.join().expect("a request does not panic") {
            Ok(copy) => copies.extend(copy.map(|copy| (name.clone(), copy))),
            Err(error) if error.is_unavailable() => context.note(format!("{name} does not answer")),
            Err(error) => context.warn(format!("the copy on {name} cannot be read: {error}")),
        }
    }
    copies.into_iter().max_by_key(|(_, copy)| copy.revision).context(error!(NotFound,
        "no reachable host has a copy of the metadata store"; "start another host, or restore a backup into a new directory"))
}

fn verify(request: &RecoverMetadata, draft: &Draft, survey: &Survey) -> Result<Findings> {
    let (mut findings, mut unknown) = (Findings::default(), BTreeSet::from_iter(survey.written_volumes()));
    for descriptor in draft.discarded()? {
        unknown.remove(&VolumeDescriptor::parse(&descriptor)?.volume);
    }
    for volume in draft.volumes()? {
        let stored = VolumeDescriptor::parse(&volume.descriptor)?;
        unknown.remove(&stored.volume);
        let (descriptor, groups) = survey.reconcile(&stored);
        if !groups.is_empty() {
            findings.unverified.push(format!(
                "no read quorum confirms the members of {} of the protection groups of volume {}",
                groups.len(),
                stored.volume
            ));
        }
        if descriptor != stored {
            findings.corrections.push((volume, descriptor));
        }
    }
    let describe =
        |volume| format!("the copy lacks volume {volume}, which a later backtrack or a new cluster has created");
    findings.unverified.extend(unknown.into_iter().map(describe));
    require!(request.allow_unverified || findings.unverified.is_empty(), Unavailable, "{}", findings.unverified.join("; ");
        "start more hosts and try again; --allow-unverified continues without them, and can lose committed transactions");
    Ok(findings)
}

/// Adds what this host's files know and the copy lacks. Skipped generations keep a returning host from publishing its old files.
fn restore_local_state(home: &Layout, hosts: &Hosts, store: &dyn Store) -> Result<()> {
    for (name, host) in &hosts.members {
        // A host that the copy has admitted and does not list was removed.
        let (member, admission) = (format!("{}{name}", hosts::MEMBERS), format!("{ADMISSIONS}{name}"));
        let transaction = Transaction {
            expect: vec![(member.clone(), 0), (admission.clone(), 0)],
            put: vec![(member, serde_json::to_string(host)?), (admission, "null".to_owned())],
            delete: Vec::new(),
        };
        records::try_commit(store, &transaction)?;
    }
    // The lost store may have used or revoked them.
    records::delete(
        store,
        &Vec::from_iter(records::read(store, TOKENS)?.into_iter().map(|entry| entry.key)),
    )?;
    for (layout, file) in home
        .clusters()?
        .iter()
        .filter(|(_, file)| file.stage() != Stage::Removed)
    {
        let skipped = shared::update_in(store, layout, file, |cluster| {
            cluster.generation += SKIPPED_COUNT;
            Ok(())
        });
        match skipped.map_err(control_api::Error::from) {
            Err(error) if error.code != ErrorCode::NotFound => return Err(error.into()),
            _ => {}
        }
    }
    Ok(())
}
