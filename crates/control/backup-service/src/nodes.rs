//! The cluster as an archiver's source: its storage nodes, its control process and its directory. No connection is kept: requests
//! are rare or large.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use archive::{ArchiveError, Keys, Left, Look, Ownership, Settings, Shape, Source};
use cluster_config::description::{self, Description};
use compute::state::said;
use metadata_store::message::BackupHold;
use node_link::Caller;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use units::{GroupId, Lsn, Position, SegmentId, SegmentKind, VolumeId};
use volume::{SegmentKinds, VolumeDescriptor};
use wire_format::log::Flushes;
use wire_format::message::{SegmentStatus, VersionCursor, Versions};
use wire_format::{Request, Response};

use super::{config, envelopes, metrics, sources, volumes};
use cluster_config::engines::{self, Engine};
use cluster_config::shared_files;
use cluster_records::backup::BackupSettings;
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::links::Role;
use control_api::backups::OmittedFile;
use daemon_clients::keys::{self, KeyState};
use daemon_clients::probe::{ask_node, ask_node_within, caller_as, descriptor};
use daemon_clients::writers::set_backup_hold;

/// Bytes of versions that are asked for at once.
const PART_BYTES_MAX: u32 = 4 << 20;
/// Questions that a node is asked at once: it cuts a caller off whose answers pile up.
const QUESTIONS_MAX: usize = 512;
/// How long a node may take for versions: it gives them when it has time.
const ANSWER_LIMIT: Duration = Duration::from_secs(30);
/// The nodes hear a moment later than the writer what is durable.
const ANNOUNCEMENT_PAUSE: Duration = Duration::from_millis(25);
const ANNOUNCEMENT_LOOKS: u32 = 8;
/// The writer asks for the hold once a second. A first copy that began before it has heard would be overtaken, and begin anew.
const FIRST_HOLD_PAUSE: Duration = Duration::from_millis(1200);

pub(super) struct Nodes {
    layout: Layout,
    /// The layout of the volume that is read.
    source: Layout,
    engine: &'static dyn Engine,
    settings: BackupSettings,
    caller: Caller,
    runtime: Runtime,
    /// As of the last look.
    descriptor: Option<VolumeDescriptor>,
    /// The nodes that have answered everything since.
    answering: BTreeSet<String>,
    /// As of the last time that the settings were read.
    pub(super) omitted_files: Vec<OmittedFile>,
    /// The last description of the cluster that could be read.
    description: Option<Description>,
    /// As it was last read. The archiver reads it before every change.
    ownership: Ownership,
    keys: watch::Receiver<KeyState>,
    /// The position of the last hold.
    held: Option<Position>,
    /// The store is on the cluster's disk, and that is full.
    is_disk_full: bool,
}

fn of_source(error: anyhow::Error) -> ArchiveError {
    ArchiveError::Source(format!("{error:#}"))
}

impl Nodes {
    pub(super) fn new(layout: &Layout, settings: &BackupSettings) -> Result<Nodes> {
        let cluster = Cluster::load(layout)?;
        let mut nodes = Nodes {
            layout: layout.clone(),
            source: layout.clone(),
            engine: engines::of(cluster.engine),
            settings: settings.clone(),
            caller: caller_as(layout, Role::Backup)?,
            runtime: tokio::runtime::Builder::new_current_thread().enable_all().build()?,
            descriptor: None,
            answering: BTreeSet::new(),
            omitted_files: Vec::new(),
            description: None,
            ownership: Ownership::default(),
            keys: keys::follow(layout)?,
            held: None,
            is_disk_full: false,
        };
        // The first report already names the omitted files.
        nodes.settings_files()?;
        Ok(nodes)
    }

    /// Whether the cluster has got new keys since the last call.
    pub(super) fn take_key_change(&mut self) -> bool {
        let state = self.keys.borrow_and_update();
        state.has_changed() && matches!(*state, KeyState::Ready(_))
    }

    /// Nothing is held for a store that waits for room on the cluster's own disk, because a dropped table could not free any.
    pub(super) fn note_store(&mut self, is_full: bool) {
        let is_disk_full = is_full && self.settings.location.shares_disk_with(self.layout.directory());
        if std::mem::replace(&mut self.is_disk_full, is_disk_full) != is_disk_full
            && let Some(Err(error)) = self.held.map(|position| self.hold(position))
        {
            tracing::warn!(%error, "backup.hold");
            self.is_disk_full = !is_disk_full;
        }
    }

    /// The writer keeps nothing for the backup any more.
    pub(super) fn release(&self) -> Result<()> {
        self.runtime.block_on(set_backup_hold(&self.layout, None))
    }

    /// Whether a restore in this directory may still read from the store. In doubt it does.
    pub(super) fn is_restored_from(&self) -> bool {
        let leads = sources::any_leads_to(&self.layout.home(), &self.settings.location);
        leads.unwrap_or_else(|error| {
            tracing::warn!("backup.sweep: old objects stay: {error:#}");
            true
        })
    }

    /// The storage nodes that the control process does not hear of; none if that does not answer itself.
    pub(super) fn silent(&self) -> Vec<String> {
        let roster = self
            .runtime
            .block_on(daemon_clients::probe::roster(&self.layout.control()));
        let (Ok(roster), Ok(cluster)) = (roster, Cluster::load(&self.layout.home())) else {
            return Vec::new();
        };
        let is_alive = |name: &String| roster.nodes.iter().any(|node| node.name == *name && node.is_alive);
        let names = cluster.storage.into_iter().map(|node| node.name);
        names.filter(|name| !is_alive(name)).collect()
    }

    /// Only the writer's host appends manifests. It first gives a store that went back in time the newest tokens.
    fn require_local_writer(&self) -> Result<()> {
        let Some(hosts) = Hosts::load(&self.layout)? else {
            return Ok(());
        };
        let (cluster, writer) = (
            Cluster::load(&self.layout)?,
            self.runtime.block_on(self.layout.control().writer())?,
        );
        let entry = writer.and_then(|writer| cluster.instances.iter().find(|one| one.name == writer.name));
        ensure!(
            entry.is_some_and(|entry| hosts::name_of(&entry.host) == hosts.own),
            "the writer runs on another host, which continues the backup"
        );
        shared_files::synchronize(&self.layout, &cluster).map(drop)
    }

    fn read_descriptor(&self) -> Result<VolumeDescriptor> {
        let read = self.runtime.block_on(descriptor(&self.source.control()))?;
        read.context("there is no volume yet")
    }

    fn read_descriptor_of(&self, volume: VolumeId) -> Result<VolumeDescriptor> {
        self.runtime.block_on(volumes::descriptor_of(&self.layout, volume))
    }

    fn known(&self) -> Result<&VolumeDescriptor> {
        self.descriptor.as_ref().context("the volume was not looked at")
    }

    /// The copies of group 0 that count, on the nodes that still answer; all are asked at once.
    fn statuses(&mut self, volume: VolumeId) -> Result<Vec<SegmentStatus>> {
        let mut statuses = Vec::new();
        let asked = self.answering.clone().into_iter().map(|name| {
            let (caller, node) = (self.caller.clone(), name.clone());
            let ask = async move { ask_node(&caller, &node, &Request::VolumeStatus { volume }).await };
            (name, self.runtime.spawn(ask))
        });
        for (name, answer) in asked.collect::<Vec<_>>() {
            match self.runtime.block_on(answer)? {
                Ok(status) => statuses.extend(status.segments),
                Err(_) => drop(self.answering.remove(&name)),
            }
        }
        statuses.retain(|status| status.group == GroupId::LEAD && status.vouches && !status.copying);
        Ok(statuses)
    }

    /// The descriptor is read after the nodes have answered: it has every reign and every group that they have heard of.
    fn statuses_and_descriptor(&mut self) -> Result<(Vec<SegmentStatus>, VolumeDescriptor)> {
        if let Some(volume) = self.descriptor.as_ref().map(|known| known.volume) {
            let (statuses, descriptor) = (self.statuses(volume)?, self.read_descriptor()?);
            if descriptor.volume == volume {
                return Ok((statuses, descriptor));
            }
        }
        // At the first look, and at the first after a backtrack.
        let volume = self.read_descriptor()?.volume;
        Ok((self.statuses(volume)?, self.read_descriptor()?))
    }

    fn look_once(&mut self, acknowledged: Option<Lsn>) -> Result<Look> {
        let (copies, descriptor) = self.statuses_and_descriptor()?;
        self.look_at(descriptor, copies, acknowledged)
    }

    fn look_at_left(&mut self, left: &Left) -> Result<Look> {
        self.ask_all_again()?;
        let (descriptor, copies) = (self.read_descriptor_of(left.volume)?, self.statuses(left.volume)?);
        Ok(Look {
            durable: left.end,
            is_quiet: false,
            ..self.look_at(descriptor, copies, None)?
        })
    }

    fn look_at(
        &mut self,
        descriptor: VolumeDescriptor,
        mut copies: Vec<SegmentStatus>,
        acknowledged: Option<Lsn>,
    ) -> Result<Look> {
        let (path, lead) = (
            descriptor.path()?,
            descriptor.group(GroupId::LEAD).context("it has no group 0")?,
        );
        copies.retain(|copy| lead.all_members().iter().any(|member| member.segment == copy.segment));
        let full = copies.iter().filter(|copy| copy.kind == SegmentKind::Full);
        let floor = full.map(|copy| copy.floor.lsn).min();
        let floor = floor.context("no full copy of group 0 answers")?;
        let durable = copies.iter().map(|copy| path.reach(copy.durable).lsn);
        let durable = durable.fold(path.start().lsn, Lsn::max);
        let is_quorum = lead
            .membership()
            .fenced(&copies.iter().map(|copy| copy.segment).collect());
        let has_no_more = is_quorum && copies.iter().all(|copy| path.reach(copy.complete).lsn <= durable);
        let look = Look {
            volume: descriptor.volume,
            shape: Shape {
                engine: descriptor.engine.clone(),
                group_blocks: descriptor.group_blocks,
                stripe_blocks: descriptor.stripe_blocks,
                has_tails: descriptor.segments != SegmentKinds::Full,
                groups_count: descriptor.groups.len() as u32,
            },
            path,
            durable,
            floor,
            is_quiet: acknowledged.map_or(has_no_more, |acknowledged| acknowledged <= durable),
        };
        self.descriptor = Some(descriptor);
        Ok(look)
    }

    fn ask_all_again(&mut self) -> Result<()> {
        let nodes = Cluster::load(&self.layout.home())?.storage.into_iter();
        self.answering = nodes.map(|node| node.name).collect();
        Ok(())
    }

    fn look_well(&mut self) -> Result<Look> {
        self.ask_all_again()?;
        let acknowledged;
        (self.source, acknowledged) = self.runtime.block_on(volumes::choose(&self.layout))?;
        for _ in 1..ANNOUNCEMENT_LOOKS {
            let look = self.look_once(acknowledged)?;
            if look.is_quiet {
                return Ok(look);
            }
            std::thread::sleep(ANNOUNCEMENT_PAUSE);
        }
        self.look_once(acknowledged)
    }

    /// `None`: the node does not answer, and is not asked again before the next look.
    fn call(&mut self, node: &str, requests: &[Request]) -> Option<Vec<Response>> {
        let asked = ask_node_within(ANSWER_LIMIT, &self.caller, self.answering.get(node)?, requests);
        let responses = self.runtime.block_on(asked);
        if responses.is_err() {
            self.answering.remove(node);
        }
        responses.ok()
    }

    /// Asks one full copy after the other, until one gives what `useful` takes. Groups begin with different ones.
    fn ask<T>(
        &mut self,
        group: GroupId,
        request: impl Fn(SegmentId) -> Request,
        useful: impl Fn(Response) -> Result<T, String>,
    ) -> Result<T> {
        let mut copies = self.known()?.group(group).context("a group is unknown")?.all_members();
        copies.retain(|copy| copy.kind == SegmentKind::Full);
        let (first, mut refusals) = (group.raw() as usize % copies.len().max(1), Vec::new());
        copies.rotate_left(first);
        for copy in copies {
            let responses = self.call(&copy.node, &[request(copy.segment)]);
            match responses.and_then(|mut responses| responses.pop()).map(&useful) {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(why)) => refusals.push(format!("{}: {why}", copy.node)),
                None => refusals.push(format!("{} does not answer", copy.node)),
            }
        }
        bail!(
            "no segment of protection group {group} returns its page versions ({})",
            refusals.join("; ")
        )
    }

    fn last_batches(&mut self, cut: Lsn) -> Result<BTreeMap<GroupId, Lsn>> {
        let (descriptor, mut ends) = (self.known()?.clone(), BTreeMap::new());
        let path = descriptor.path()?;
        let mut requests: BTreeMap<&str, Vec<Request>> = BTreeMap::new();
        for copy in descriptor.listed() {
            let (segment, path) = (copy.segment, path.clone());
            let of_node = requests.entry(&copy.node).or_default();
            of_node.push(Request::TellReach { segment, path, cut });
        }
        let mut told = BTreeMap::new();
        for (node, requests) in requests {
            for asked in requests.chunks(QUESTIONS_MAX) {
                for (request, answer) in asked.iter().zip(self.call(node, asked).unwrap_or_default()) {
                    if let (Some(segment), Response::Reach { last, .. }) = (request.segment(), answer) {
                        told.insert(segment, last);
                    }
                }
            }
        }
        for group in &descriptor.groups {
            let end = group.last_batch(|copy| told.get(&copy.segment).copied());
            let id = GroupId::from_raw(group.group);
            ends.insert(
                id,
                end.with_context(|| format!("too few copies of group {id} tell where it ends"))?,
            );
        }
        // A copy that has gone on in a later reign may tell too little of this one.
        ensure!(
            self.read_descriptor_of(descriptor.volume)?.path()? == path,
            "another writer has begun meanwhile"
        );
        Ok(ends)
    }

    fn settings_files(&mut self) -> Result<Settings> {
        let bundle = cluster_config::parameters::portable_settings(&self.layout, self.engine)?;
        let omitted = bundle.omitted.iter().map(|(path, why)| OmittedFile {
            path: path.display().to_string(),
            why: why.clone(),
        });
        self.omitted_files = omitted.collect();
        match self.describe() {
            Ok(description) => self.description = Some(description),
            Err(error) => {
                tracing::warn!("backup.describe: the data is uploaded without a current description: {error:#}")
            }
        }
        let description = self.description.as_ref().map(serde_json::to_vec).transpose()?;
        let files = bundle
            .into_backup()
            .into_iter()
            .chain(description.map(|text| (description::ENTRY.to_owned(), text)))
            .map(|(name, text)| (name, text.into()))
            .collect();
        Ok(Settings { files })
    }

    fn describe(&self) -> Result<Description> {
        let retention_seconds = self.descriptor.as_ref().map(|descriptor| descriptor.retention_seconds);
        let mut description = Description::of(&self.layout, retention_seconds)?;
        let records = &mut description.api_records;
        records.add_snapshots(&self.layout, &self.settings.location.to_string())?;
        if let KeyState::Ready(ready) = self.keys.borrow().clone() {
            let previous = self.description.as_ref().map(|previous| &previous.api_records);
            records.add_secret(&self.layout, &ready.keys, previous)?;
        }
        Ok(description)
    }
}

impl Source for Nodes {
    fn now_us(&self) -> u64 {
        compute::system::now_us().unsigned_abs()
    }

    fn random(&mut self) -> Result<u64, ArchiveError> {
        super::random().map_err(of_source)
    }

    fn look(&mut self) -> Result<Look, ArchiveError> {
        self.look_well().map_err(of_source)
    }

    fn left(&mut self) -> Result<Vec<Left>, ArchiveError> {
        self.runtime.block_on(volumes::left(&self.layout)).map_err(of_source)
    }

    fn is_parallel_since(&mut self, at_us: u64) -> Result<bool, ArchiveError> {
        self.runtime
            .block_on(volumes::is_parallel_since(&self.layout, at_us))
            .map_err(of_source)
    }

    fn look_back(&mut self, left: &Left) -> Result<Look, ArchiveError> {
        self.look_at_left(left).map_err(of_source)
    }

    fn flushes(&mut self, after: Lsn, through: Position) -> Result<Flushes, ArchiveError> {
        let request = |segment| Request::ReadFlushes {
            segment,
            after,
            through,
        };
        let flushes = self.ask(GroupId::LEAD, request, |response| match response {
            Response::Flushes(flushes) => Ok(flushes),
            other => Err(said(other)),
        });
        flushes.map_err(of_source)
    }

    fn ends(&mut self, cut: Lsn) -> Result<BTreeMap<GroupId, Lsn>, ArchiveError> {
        self.last_batches(cut).map_err(of_source)
    }

    fn versions(
        &mut self,
        group: GroupId,
        (after, through): (Position, Position),
        from: &VersionCursor,
    ) -> Result<Versions, ArchiveError> {
        let request = |segment| Request::FetchHistory {
            segment,
            after,
            through,
            from: from.clone(),
            bytes_max: PART_BYTES_MAX,
        };
        let versions = self.ask(group, request, |response| match response {
            Response::Versions(versions) => Ok(versions),
            other => Err(said(other)),
        });
        let versions = versions.map_err(of_source)?;
        metrics::FETCHED_BYTES.add(versions.content.len() as u64);
        Ok(versions)
    }

    fn log_needed_from(&self, cut: Lsn) -> Lsn {
        self.engine.log_needed_from(cut)
    }

    fn hold(&mut self, position: Position) -> Result<(), ArchiveError> {
        self.held = Some(position);
        let hold = BackupHold {
            epoch: position.epoch.raw(),
            lsn: position.lsn.raw(),
            backlog_bytes: if self.is_disk_full {
                0
            } else {
                self.settings.backlog_bytes
            },
        };
        let (control, runtime) = (self.source.control(), &self.runtime);
        let told = || {
            let is_first = runtime.block_on(control.storage())?.backup_hold.is_none();
            runtime.block_on(set_backup_hold(&self.layout, Some((&self.source, hold))))?;
            if is_first {
                std::thread::sleep(FIRST_HOLD_PAUSE);
            }
            Ok(())
        };
        told().map_err(of_source)
    }

    fn settings(&mut self) -> Result<Settings, ArchiveError> {
        self.settings_files().map_err(of_source)
    }

    fn keys(&mut self) -> Result<Option<Keys>, ArchiveError> {
        match &*self.keys.borrow() {
            KeyState::Unencrypted => Ok(None),
            KeyState::Waiting(why) => Err(ArchiveError::KeysUnavailable(why.message.clone())),
            KeyState::Ready(ready) => Ok(Some(envelopes::writer_keys(&ready.keys, &ready.envelope))),
        }
    }

    fn ownership(&mut self) -> Result<Ownership, ArchiveError> {
        self.require_local_writer().map_err(of_source)?;
        self.ownership = config::ownership(&self.layout, &self.settings.location).map_err(of_source)?;
        Ok(self.ownership.clone())
    }

    fn keep_ownership(&mut self, ownership: &Ownership) -> Result<(), ArchiveError> {
        config::keep_ownership(&self.layout, &self.settings.location, &self.ownership, ownership).map_err(of_source)
    }
}
