//! Sends a restore's page versions to the new segments, in batches that keep every storage node busy.
//!
//! Invariant: a copy counts as filled only if it has taken every part of its group, in order. One that has missed a part is
//! asked no more, and copies its peers once they have begun.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use archive::Part;
use compute::fork::Forking;
use compute::state::said;
use control_api::{error, fail, require};
use tokio::task::JoinSet;
use units::{ByteCount, GroupId, SegmentId};
use volume::fork::FILLED_COPIES_MIN;
use volume::placement::DISK_FREE_BYTES_MIN;
use wire_format::versions::{Outline, Run};
use wire_format::{Member, Request, Response};

use cluster_records::layout::Layout;

/// Requests, and bytes of versions in them, that are sent together, about.
const REQUESTS_MAX: usize = 256;
const BYTES_MAX: usize = 16 << 20;
/// How long a node may take for its share of them.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);

/// The segments of one restore, and the requests that are not sent to them yet.
pub(super) struct Distributor<'a> {
    layout: &'a Layout,
    /// Those that have taken everything so far.
    copies: BTreeMap<GroupId, Vec<Member>>,
    /// What is not sent yet, in its order, and its bytes of versions.
    waiting: Vec<(Member, Request)>,
    waiting_bytes: usize,
    /// What each node is still to fetch by itself.
    lacking: BTreeMap<String, u64>,
    /// A message for each time that segments have dropped out.
    warnings: Vec<String>,
}

impl<'a> Distributor<'a> {
    pub(super) fn new(layout: &'a Layout, unborn: Vec<(GroupId, Member)>) -> Distributor<'a> {
        let mut copies: BTreeMap<GroupId, Vec<Member>> = BTreeMap::new();
        for (group, copy) in unborn {
            copies.entry(group).or_default().push(copy);
        }
        Distributor {
            layout,
            copies,
            waiting: Vec::new(),
            waiting_bytes: 0,
            lacking: BTreeMap::new(),
            warnings: Vec::new(),
        }
    }

    pub(super) fn add_part(&mut self, part: &Part) -> Result<()> {
        self.waiting_bytes += part.content.len();
        self.add(part.group, 0, |segment| Request::FillSegment {
            segment,
            from: part.from.clone(),
            versions: part.versions().into(),
        })
    }

    pub(super) fn add_outline(&mut self, group: GroupId, outline: &Outline) -> Result<()> {
        let lacking = outline.runs.iter().map(Run::bytes).sum();
        self.add(group, lacking, |segment| Request::OutlineSegment {
            segment,
            outline: outline.clone().into(),
        })
    }

    fn add(&mut self, group: GroupId, lacking: u64, request: impl Fn(SegmentId) -> Request) -> Result<()> {
        let copies = self.copies.get(&group);
        for copy in
            copies.ok_or_else(|| error!(Corruption, "the backup names a protection group that it does not have"))?
        {
            *self.lacking.entry(copy.node.clone()).or_default() += lacking;
            self.waiting.push((copy.clone(), request(copy.segment)));
        }
        Ok(())
    }

    /// Sends what waits, if that is enough.
    pub(super) async fn go_on(&mut self, forking: &mut Forking<'_>) -> Result<()> {
        match REQUESTS_MAX <= self.waiting.len() || BYTES_MAX <= self.waiting_bytes {
            true => self.send(forking).await,
            false => Ok(()),
        }
    }

    /// Sends the rest. Returns the segments that are filled, and the warnings.
    pub(super) async fn finish(mut self, forking: &mut Forking<'_>) -> Result<(Vec<Member>, Vec<String>)> {
        self.send(forking).await?;
        Ok((self.copies.into_values().flatten().collect(), self.warnings))
    }

    async fn send(&mut self, forking: &mut Forking<'_>) -> Result<()> {
        self.require_room().await?;
        self.waiting_bytes = 0;
        // Tasks first run in the order in which they were spawned: a connection gets its requests in theirs.
        let mut calls = JoinSet::new();
        for (copy, request) in self.waiting.drain(..) {
            let link = forking.link(&copy);
            calls.spawn_local(async move { (tokio::time::timeout(ANSWER_LIMIT, link.call(request)).await, copy) });
        }
        let mut refusals = BTreeMap::new();
        for (answer, copy) in calls.join_all().await {
            let why = match answer {
                Ok(Ok(Response::SegmentFilled)) => continue,
                Ok(Ok(other)) => format!("{}: {}", copy.node, said(other)),
                Ok(Err(_)) | Err(_) => format!("{} does not answer", copy.node),
            };
            refusals.entry(copy.segment).or_insert(why);
        }
        for (group, copies) in &mut self.copies {
            let why: BTreeSet<&str> = copies
                .iter()
                .filter_map(|copy| Some(&**refusals.get(&copy.segment)?))
                .collect();
            let why = Vec::from_iter(why).join("; ");
            copies.retain(|copy| !refusals.contains_key(&copy.segment));
            require!(FILLED_COPIES_MIN <= copies.len(), Unavailable,
                "too few segments of protection group {group} accept the data ({why})";
                "`borealis storage list` shows the storage nodes");
            if !why.is_empty() {
                self.warnings.push(format!(
                    "{why}; its segment of protection group {group} is repaired from its peers later"
                ));
            }
        }
        Ok(())
    }

    /// A restore ends before it fills a disk: other clusters commit there.
    async fn require_room(&self) -> Result<()> {
        for node in daemon_clients::probe::roster(&self.layout.control()).await?.nodes {
            let free = node.disk_total_bytes.saturating_sub(node.disk_used_bytes);
            let is_filled = self.copies.values().flatten().any(|copy| copy.node == node.name);
            let needed = DISK_FREE_BYTES_MIN + self.lacking.get(&node.name).unwrap_or(&0);
            if is_filled && 0 < node.disk_total_bytes && free < needed {
                let (name, free, needed) = (node.name, ByteCount(free), ByteCount(needed));
                fail!(LimitExceeded, "{name} has only {free} left, and needs at least {needed}";
                    "free disk space, or restore on another host with `borealis up --restore`");
            }
        }
        Ok(())
    }
}
