//! The steps with which the job that creates a cluster makes it a secondary of a peer's global database. Each can be repeated.

use anyhow::{Context as _, Result};
use cluster_config::installed::{self, Installed};
use cluster_records::identity::random_hex;
use cluster_records::layout::{FORMAT_VERSION, Layout};
use cluster_records::primary_settings::PrimarySettings;
use cluster_records::{global, hosts, records, region_files};
use control_api::membership::HostRole;
use control_api::regions::{AttachCluster, ListPeers, ListedDatabase};
use control_api::{Error, error, fail, require};
use global_state::Record;
use serde::{Deserialize, Serialize};

use super::protocol::{Abilities, NewMember, PeerRequest, ask};
use super::{databases, peers};
use crate::context::{Context, Query};

/// A secondary that is being created.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Attachment {
    pub database: ListedDatabase,
    member: String,
    cluster: String,
    has_master_key: bool,
}

impl Attachment {
    /// Finds the global database, and asks its primary whether it would admit the cluster.
    pub fn prepare(context: &Context<'_>, request: &AttachCluster) -> Result<Attachment> {
        let (home, name) = (context.home, &request.database);
        let is_meant = |database: &ListedDatabase| database.name == *name || database.id == *name;
        if let Some(own) = databases::all(home, &home.store()?)?
            .iter()
            .find(|own| is_meant(&own.listed()))
        {
            fail!(AlreadyExists, "the cluster {} of this region is already part of a global database {name}", own.layout.name();
                "`borealis global --cluster {}` shows it", own.layout.name());
        }
        let peers = ListPeers.run(context)?;
        let written = peers
            .iter()
            .flat_map(|peer| peer.databases.iter().filter(|one| one.primary == peer.name));
        let mut found = written.filter(|database| is_meant(database));
        let Some(database) = found.next() else {
            if let Some(problem) = peers.iter().find_map(|peer| peer.problem.as_ref()) {
                fail!(Unavailable, "the primary of {name:?} was not found, and {problem}"; "`borealis global peers` shows the regions");
            }
            fail!(NotFound, "no other region is the primary of a global database {name:?}"; "`borealis global peers` lists them");
        };
        require!(found.next().is_none(), InvalidArgument, "several global databases have the name {name}";
            "use the ID that `borealis global peers --json` shows");
        let attachment = Attachment {
            database: database.clone(),
            member: random_hex(16)?,
            cluster: request.options.name.clone(),
            has_master_key: request.options.encryption.is_some(),
        };
        Installed::in_directory(home)?.require_library(installed::series_of_database(database)?)?;
        attachment.settings(home).map(|_| attachment)
    }

    pub fn settings(&self, home: &Layout) -> Result<PrimarySettings> {
        ask(
            home,
            &self.database.primary,
            &PeerRequest::CheckMember(self.describe(home)?),
        )
    }

    /// Has the primary admit the cluster, and stores its record.
    pub fn admit(&self, layout: &Layout) -> Result<()> {
        let (home, store) = (&layout.home(), layout.store()?);
        if global::read(&store, layout)?.is_none() {
            let record: Record = ask(
                home,
                &self.database.primary,
                &PeerRequest::AdmitMember(self.describe(home)?),
            )?;
            global::update(&store, layout, |stored| {
                stored.get_or_insert(record.clone());
                Ok(())
            })?;
        }
        region_files::render(home, &store).map(drop)
    }

    /// Undoes the admission of a cluster that has never started, as far as the primary is reachable.
    pub fn withdraw(&self, context: &Context<'_>, layout: Option<Layout>) -> Result<()> {
        let (store, primary) = (context.home.store()?, &self.database.primary);
        let request = PeerRequest::Withdraw {
            database: self.database.id.clone(),
            member: self.member.clone(),
        };
        if let Err(error) = ask::<()>(context.home, primary, &request) {
            let why = Error::from(error).message;
            context.warn(format!(
                "if {primary} lists this region, run `borealis global remove` there: {why}"
            ));
        }
        records::delete(&store, layout.as_ref().map(global::key).as_slice())?;
        layout.map_or(Ok(()), |layout| global::render(&layout, None))
    }

    fn describe(&self, home: &Layout) -> Result<NewMember> {
        let store = home.store()?;
        let host = hosts::read_members(&store)?
            .into_values()
            .find(|host| host.roles.contains(&HostRole::Compute));
        Ok(NewMember {
            database: self.database.id.clone(),
            member: self.member.clone(),
            cluster: self.cluster.clone(),
            peers: peers::read(&store)?.peers.into_keys().collect(),
            abilities: Abilities {
                format_version: FORMAT_VERSION,
                software: host.context(error!(InvalidState, "no host runs instances"))?.software,
                has_master_key: self.has_master_key,
            },
        })
    }
}
