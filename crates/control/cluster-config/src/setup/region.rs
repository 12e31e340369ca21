//! Creating the directory of a new region, whose first cluster is a secondary of a global database.
//!
//! Invariants:
//! - `cluster.json` is written last, so no instance starts before the metadata store says that it is a receiver.
//! - An attempt belongs to one directory. A copy begins another one, so it cannot become the same member.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, Result};
use cluster_records::crash_points::crash_point;
use cluster_records::engine_name::Series;
use cluster_records::hosts::{FIRST_HOST, Host, Hosts, MEMBERS};
use cluster_records::identity::random_hex;
use cluster_records::layout::{Cluster, Layout, Ports, write_atomically};
use cluster_records::network::{self, Network};
use cluster_records::place::Place;
use cluster_records::primary_settings::PrimarySettings;
use cluster_records::regions::Regions;
use cluster_records::{authority, files, global, iam, records};
use daemon_clients::keys::KeyVersion;
use global_state::Record;
use host_link::Authority;
use metadata_store::{EPOCH_COUNTER, RedbStore, Transaction};
use serde::{Deserialize, Serialize};

use super::{NewVolume, certificates, write_secret};
use crate::settings_bundle::Bundle;
use crate::shared_files::CREDENTIALS;
use crate::{desired, engines};

/// The file in `secrets` with the hash of the token with which the directory has joined.
const TOKEN_HASH: &str = "region-token";

/// The identity of a new region. It stays the same when an interrupted join is repeated.
#[derive(Serialize, Deserialize)]
pub struct Attempt {
    /// Proves to the primary that a repeated request comes from the same directory.
    pub secret: String,
    /// The ID that the region's hosts will share.
    pub cluster: String,
    /// Their certificate authority.
    pub authority: Authority,
}

/// What the primary gives a region that it has admitted. It holds secrets, so it is not `Debug`.
#[derive(Serialize, Deserialize)]
pub struct Admitted {
    /// The new region and its peers.
    pub regions: Regions,
    /// The record of its first cluster.
    pub record: Record,
    /// The highest epoch of the primary, which may have taken epochs of any share before it became a region.
    pub last_epoch: u64,
    /// The settings of that cluster.
    pub settings: PrimarySettings,
    /// The primary's remote access settings.
    pub network: Network,
    /// The certificates and keys for clients' connections.
    pub client_tls: BTreeMap<String, String>,
}

/// What the operator has chosen for the new directory.
pub struct Choices<'a> {
    /// The record of its host.
    pub host: Host,
    /// The remote access settings.
    pub network: &'a Network,
    /// The port of the cluster endpoint.
    pub port: u16,
    /// The range of the daemons' ports.
    pub ports: Option<Ports>,
    /// The number of readers.
    pub readers_count: usize,
    /// The cluster's keys, if it is encrypted.
    pub keys: Option<KeyVersion>,
    /// Identifies the token, so that the command can be repeated.
    pub token_hash: String,
}

impl Attempt {
    /// The attempt that was interrupted in this very directory, or else a new one. Nothing is written.
    pub fn resume_or_generate(home: &Layout) -> Result<Attempt> {
        if let Some((place, attempt)) = files::load_json::<(Place, Attempt)>(&attempt_file(home))?
            && place.is_same_file(&Place::of(home.directory())?)
        {
            return Ok(attempt);
        }
        let cluster = random_hex(16)?;
        Ok(Attempt {
            secret: random_hex(32)?,
            authority: Authority::generate(&cluster)?,
            cluster,
        })
    }

    /// Makes the attempt durable, before the primary learns of it.
    pub fn begin(&self, home: &Layout) -> Result<()> {
        super::refuse_others(home.directory())?;
        write_atomically(&home.directory().join(super::UNFINISHED), b"")?;
        write_secret(
            &attempt_file(home),
            &serde_json::to_string(&(Place::of(home.directory())?, self))?,
        )
    }

    /// Creates the directory's content. Returns the cluster for [`complete`], and the warnings about its settings.
    pub fn prepare(self, home: &Layout, admitted: &Admitted, choices: Choices<'_>) -> Result<(Cluster, Vec<String>)> {
        let (directory, engine) = (home.directory(), admitted.settings.engine);
        let volume = NewVolume {
            series: Series::new(engine, admitted.settings.major),
            keys: choices.keys,
            ..NewVolume::default()
        };
        let mut cluster = Cluster {
            cluster: self.cluster,
            ..super::prepare(home, choices.port, choices.ports, &[], volume)?
        };
        let warnings = inherit(home, &mut cluster, &admitted.settings)?;
        for _ in 0..choices.readers_count {
            super::add_reader(home, &mut cluster, None)?;
        }
        certificates::import(directory, &admitted.client_tls)?;
        write_atomically(
            &directory.join(network::FILE),
            &serde_json::to_vec_pretty(choices.network)?,
        )?;
        write_secret(&home.secret_file(TOKEN_HASH), &choices.token_hash)?;

        let store = RedbStore::open(&home.metadata_file()).context("create the metadata store")?;
        records::transact(&store, |transaction| {
            admitted.regions.create(&store, transaction)?;
            add_records(transaction, (home, &cluster), admitted, &choices.host)
        })?;
        authority::found(home, &store, self.authority)?;
        let (cluster, ()) = desired::shared::update_in(&store, home, &cluster, |_| Ok(()))?;
        drop(store);

        let hosts = Hosts {
            own: FIRST_HOST.to_owned(),
            members: [(FIRST_HOST.to_owned(), choices.host)].into(),
        };
        hosts.store(home)?;
        admitted.regions.store(home)?;
        global::render(home, Some(&admitted.record))?;
        Ok((cluster, warnings))
    }
}

/// Writes the file of the prepared cluster, after which its daemons can start.
pub fn complete(home: &Layout, cluster: &Cluster) -> Result<()> {
    let directory = home.directory();
    io::sync_tree(directory, directory).with_context(|| format!("sync {}", directory.display()))?;
    crash_point("region-join-prepared");
    super::complete(home, cluster)?;
    files::remove_file(&attempt_file(home))
}

/// Whether a join has begun in a directory that has no cluster.
pub fn is_interrupted(home: &Layout) -> bool {
    attempt_file(home).exists()
}

/// The hash of the token with which the directory was created, if it has joined as a region.
pub fn token_hash(home: &Layout) -> Result<Option<String>> {
    let path = home.secret_file(TOKEN_HASH);
    let read = || std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()));
    Ok(path
        .try_exists()?
        .then(read)
        .transpose()?
        .map(|text| text.trim().to_owned()))
}

/// Gives a new cluster the primary's settings, and returns the warnings about them. The caller syncs the folder.
pub(super) fn inherit(layout: &Layout, cluster: &mut Cluster, primary: &PrimarySettings) -> Result<Vec<String>> {
    let (directory, roots) = (layout.directory(), engines::of(primary.engine).settings_roots());
    for name in CREDENTIALS {
        if let Some(text) = primary.credentials.get(name) {
            write_secret(&directory.join(name), text.trim_end())?;
        }
    }
    cluster.scaling.capacity = primary.capacity;
    cluster.allow = primary.restrictions.allow_list(&layout.network()?.allow);
    cluster.exposure.is_private = primary.restrictions.is_private;
    super::configure_instances(layout, cluster, |instance| {
        (instance.group_bytes, instance.stripe_bytes, instance.segments) =
            (primary.group_bytes, primary.stripe_bytes, primary.segments);
    })?;
    Bundle::from_backup(&primary.files)
        .relocate(roots, directory)
        .write(directory)
}

fn add_records(
    transaction: &mut Transaction,
    (home, cluster): (&Layout, &Cluster),
    admitted: &Admitted,
    host: &Host,
) -> Result<()> {
    transaction.put.extend([
        (EPOCH_COUNTER.to_owned(), admitted.last_epoch.to_string()),
        (format!("{MEMBERS}{FIRST_HOST}"), serde_json::to_string(host)?),
        (global::key(home), serde_json::to_string(&admitted.record)?),
    ]);
    if admitted.settings.restrictions.refuses_tokens {
        transaction
            .put
            .push((iam::record_of(&cluster.identity.id), false.to_string()));
    }
    Ok(())
}

fn attempt_file(home: &Layout) -> PathBuf {
    home.directory().join("region-join.json")
}
