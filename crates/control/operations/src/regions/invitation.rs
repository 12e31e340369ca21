//! Makes a cluster a global database, and invites regions to it. Every step can be repeated.

use anyhow::Result;
use cluster_config::agent_settings::AgentConfig;
use cluster_records::identity::random_hex;
use cluster_records::layout::{Cluster, FIRST_NAME};
use cluster_records::programs::Programs;
use cluster_records::regions::{Own, Regions};
use cluster_records::{global, records, region_files};
use control_api::membership::{Invitation, InviteHost};
use control_api::regions::{CreateGlobalDatabase, InviteRegion, ListedDatabase};
use control_api::{Plan, require};
use daemon_clients::daemon;
use daemon_clients::resume::resume;
use global_state::{History, Member, Record, Settings, Shared};

use super::databases::Database;
use super::peers;
use crate::context::{Change, Context, block_on};
use crate::global::instance::{self, explain};
use crate::membership::invitation;
use crate::membership::token::RegionGrant;

const ID_BYTES: usize = 16;

impl Change for CreateGlobalDatabase {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let Database { layout, record, .. } = prepare(context, self)?;
        Ok(Plan::new(format!(
            "make {} in the region {} the primary of the global database {}",
            layout.name(),
            record.region,
            record.shared.settings.name
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<ListedDatabase> {
        let (mut database, store) = (prepare(context, &self)?, context.home.store()?);
        let own = Own {
            name: database.record.region.clone(),
            index: 0,
        };
        records::transact(&store, |transaction| match Regions::read(&store)? {
            Some(regions) => require_name("this region", &regions.own.name, Some(&own.name)),
            None => own.create(&store, transaction),
        })?;
        // The agent of a single host follows the store once the file exists.
        region_files::render(context.home, &store)?;
        database.record = global::update(&store, &database.layout, |stored| {
            Ok(stored.get_or_insert(database.record.clone()).clone())
        })?;
        region_files::render(context.home, &store)?;
        block_on(resume(&database.layout))?;
        instance::view(&database.layout)?;
        Ok(database.listed())
    }
}

impl Change for InviteRegion {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        peers::check_spelling(&self.name)?;
        let Database { layout, mut record, .. } = prepare(context, &self.database)?;
        require!(self.name != record.region, AlreadyExists, "{} is the name of this region", self.name; "name the new region");
        peers::require_free_name(context.home, &context.home.store()?, &self.name)?;
        record
            .admit(String::new(), member(&self.name, FIRST_NAME))
            .map_err(explain)?;
        let Plan { action, .. } = token_request(self).plan(context)?;
        Ok(Plan::new(format!(
            "{action} with which the region {} gets a secondary of {}",
            self.name,
            layout.name()
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Invitation> {
        self.plan(context)?;
        let request = token_request(&self);
        let grant = RegionGrant {
            region: self.name,
            database: self.database.apply(context)?.id,
        };
        invitation::issue(context, &request, Some(grant))
    }
}

pub(super) fn member(region: &str, cluster: &str) -> Member {
    Member {
        region: region.to_owned(),
        cluster: cluster.to_owned(),
        is_removed: false,
    }
}

fn token_request(request: &InviteRegion) -> InviteHost {
    InviteHost {
        valid_seconds: request.valid_seconds,
        is_reusable: false,
    }
}

/// Checks the request, and returns the cluster with the record that it has or is to get.
fn prepare(context: &Context<'_>, request: &CreateGlobalDatabase) -> Result<Database> {
    let (home, layout) = (context.home, context.layout()?);
    let (cluster, name) = (Cluster::load(&layout)?, layout.name());
    daemon::list(home)?;
    require!(cluster.serves(), InvalidState, "{name} is not running"; "`borealis cluster start {name}` starts it");
    require!(!Programs::of(home).previous.try_exists()?, Busy, "an upgrade is unfinished"; "`borealis upgrade` completes it");
    global::refuse_secondary(&layout)?;
    cluster.require_single_writer("cannot be part of a global database")?;
    let store = home.store()?;
    let region = match Regions::read(&store)?
        .map(|regions| regions.own.name)
        .or(request.region.clone())
    {
        Some(name) => name,
        None => AgentConfig::load(home)?.api_region,
    };
    peers::check_spelling(&region)?;
    require_name("this region", &region, request.region.as_ref())?;
    let record = match global::read(&store, &layout)? {
        Some(record) => record,
        None => first_record(context, region, name, request.name.as_deref().unwrap_or(name))?,
    };
    require!(!record.is_removed(), Busy, "{name} is leaving its global database"; "try again");
    require_name(
        "its global database",
        &record.shared.settings.name,
        request.name.as_ref(),
    )?;
    Ok(Database {
        layout,
        cluster,
        record,
    })
}

fn first_record(context: &Context<'_>, region: String, cluster: &str, name: &str) -> Result<Record> {
    crate::global::settings::check_name(context, name)?;
    let id = random_hex(ID_BYTES)?;
    let shared = Shared {
        id: random_hex(ID_BYTES)?,
        history: History::new(region.clone()),
        members: [(id.clone(), member(&region, cluster))].into(),
        settings: Settings {
            name: name.to_owned(),
            ..Settings::default()
        },
    };
    Ok(Record::new(region, id, shared))
}

fn require_name(subject: &str, present: &str, wanted: Option<&String>) -> Result<()> {
    require!(wanted.is_none_or(|wanted| wanted == present), AlreadyExists, "{subject} already has the name {present}";
        "leave out the other name");
    Ok(())
}
