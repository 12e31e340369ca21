//! The [`Holder`], carried out: its questions to nodes, its swaps, and what it changes in the shipper.

use std::rc::Rc;

use tokio::sync::mpsc;
use units::{GroupId, SegmentId};
use volume::holder::{Abdication, Holder, HolderEffect, Notice, Placement, RunningChange, WriterStanding};
use volume::rebalancing::RebalancingReason;
use volume::space::Space;
use volume::stripes::Stripes;

use crate::ended::Ended;
use crate::fleet::{FleetWatch, storage_node};
use crate::lease::Lease;
use crate::metadata::Metadata;
use crate::metrics::REBALANCING_MOVES;
use crate::shipping::Shipping;
use crate::status::{ChangeStatus, InstanceStatus};

/// What came of an effect.
enum Outcome {
    Created(SegmentId),
    Swapped(bool),
    Planned(Placement),
}

/// When the volume gets another group.
#[derive(Clone, Copy)]
pub(crate) enum Growth {
    WhenFull,
    /// A secondary region has the groups of the primary.
    UpTo(usize),
}

/// A holder with its connections.
pub(crate) struct Holding {
    pub(crate) holder: Holder,
    watch: Rc<FleetWatch>,
    metadata: Rc<Metadata>,
    lease: Lease,
    space: Space,
    /// What the server was last told.
    has_rpo: Option<bool>,
    sender: mpsc::UnboundedSender<Outcome>,
    outcomes: mpsc::UnboundedReceiver<Outcome>,
}

impl Holding {
    pub(crate) fn new(holder: Holder, watch: Rc<FleetWatch>, metadata: Metadata, lease: Lease) -> Holding {
        // Bounded by the holder: each outcome is that of one effect.
        let (sender, outcomes) = mpsc::unbounded_channel();
        Holding {
            holder,
            watch,
            metadata: Rc::new(metadata),
            lease,
            has_rpo: None,
            space: Space::default(),
            sender,
            outcomes,
        }
    }

    /// Time passes, and the holder hears what came of its effects. Answers whether the descriptor has changed.
    pub(crate) fn tick(
        &mut self,
        stripes: &mut Stripes,
        shipping: &mut Shipping,
        growth: Growth,
    ) -> Result<bool, Ended> {
        self.lease.check()?;
        let (mut effects, mut is_amended) = (Vec::new(), false);
        while let Ok(outcome) = self.outcomes.try_recv() {
            let mut fleet = self.watch.fleet.borrow_mut();
            match outcome {
                Outcome::Created(segment) => self.holder.created(segment, &fleet, &mut effects),
                Outcome::Planned(placement) => {
                    self.holder
                        .planned(self.watch.now(), placement, &mut fleet, &mut effects)
                }
                Outcome::Swapped(is_swapped) => {
                    is_amended |= is_swapped;
                    self.holder.swapped(is_swapped, &fleet, &mut effects);
                }
            }
        }
        // Before the holder looks at stripes and shipper again.
        effects
            .drain(..)
            .try_for_each(|effect| self.perform(effect, stripes, shipping))?;
        let standing = WriterStanding {
            copies_of: &|group| shipping.shipper.standing_of(group),
            wants_group: match growth {
                Growth::WhenFull => stripes.wants_group(),
                Growth::UpTo(groups_count) => self.holder.descriptor().groups.len() < groups_count,
            },
        };
        self.holder.tick(
            self.watch.now(),
            &mut self.watch.fleet.borrow_mut(),
            &standing,
            &mut effects,
        );
        effects
            .into_iter()
            .try_for_each(|effect| self.perform(effect, stripes, shipping))?;
        Ok(is_amended)
    }

    /// Has the server refuse growth while the volume is full.
    pub(crate) fn watch_space(&mut self, sent_bytes: u64, status: &mut InstanceStatus) -> Result<(), Ended> {
        let now = lease_deadline::now();
        if !self.space.is_due(now) {
            return Ok(());
        }
        let nodes = Vec::from_iter(self.watch.registry.borrow().iter().filter_map(storage_node));
        let is_full = self.space.is_full(self.holder.descriptor(), &nodes, sent_bytes, now);
        if is_full != status.is_full {
            tracing::warn!(is_full, "volume.space");
            self.lease.publish_is_full(is_full)?;
            status.is_full = is_full;
        }
        Ok(())
    }

    /// Has the server keep the locks of its commits while there is an RPO.
    pub(crate) fn note_rpo(&mut self, has_rpo: bool) -> Result<(), Ended> {
        match self.has_rpo.replace(has_rpo) == Some(has_rpo) {
            true => Ok(()),
            false => self.lease.publish_has_rpo(has_rpo),
        }
    }

    /// Tells what moves.
    pub(crate) fn tell(&self, status: &mut InstanceStatus) {
        let fleet = self.watch.fleet.borrow();
        let one = |RunningChange { change, why, .. }: &RunningChange| ChangeStatus {
            leaving: change.leaving().node.clone(),
            why: why.clone(),
            ..ChangeStatus::of(change.group(), change.joining(), change.progress().activity, &fleet)
        };
        let holds_lease = self.lease.is_held();
        match (std::mem::replace(&mut status.holds_lease, holds_lease), holds_lease) {
            (Some(true), Some(false)) => tracing::warn!("lease.expire: statements wait until a read quorum answers"),
            (Some(false), Some(true)) => tracing::info!("lease.resume"),
            _ => {}
        }
        status.changes = self.holder.changes().map(one).collect();
        status.without_spare = self.holder.without_spare().iter().cloned().collect();
    }

    fn perform(&self, effect: HolderEffect, stripes: &mut Stripes, shipping: &mut Shipping) -> Result<(), Ended> {
        let sender = self.sender.clone();
        // The reign may be over by then, and needs no outcome any more.
        let report = move |outcome| _ = sender.send(outcome);
        match effect {
            HolderEffect::Call { node, request } => {
                let segment = request.segment().expect("the holder makes and removes segments");
                self.watch
                    .call(node, request, move || report(Outcome::Created(segment)));
            }
            HolderEffect::Swap(next) => {
                let metadata = self.metadata.clone();
                tokio::task::spawn_local(async move { report(Outcome::Swapped(metadata.swap(&next).await)) });
            }
            HolderEffect::Plan(inputs) => {
                tokio::task::spawn_blocking(move || report(Outcome::Planned(inputs.plan())));
            }
            HolderEffect::Count {
                group,
                membership,
                members,
            } => {
                if group == GroupId::LEAD {
                    self.lease.change_members(membership.clone(), members.clone())?;
                }
                shipping.change_members(group, membership, members)?;
            }
            HolderEffect::Wake(group) => shipping.wake(group)?,
            HolderEffect::AddGroup(members) => {
                tracing::info!(group = %members.group, "volume.grow");
                shipping.add_group(members)?;
                stripes.add_group();
            }
            HolderEffect::SetDesiredState { node, wish } => self.watch.wish(node, &wish),
            HolderEffect::Notice(notice) => log(notice),
            HolderEffect::Abdicate(why @ Abdication::QuorumLost(_)) => return Err(Ended::QuorumLost(why.to_string())),
            HolderEffect::Abdicate(why) => return Err(Ended::Broken(why.to_string())),
        }
        Ok(())
    }
}

fn log(notice: Notice) {
    match notice {
        Notice::Began(change) => {
            tracing::info!(group = %change.group, leaving = %change.leaving, joining = %change.joining, "membership.begin")
        }
        Notice::Resumed(change) => {
            tracing::info!(group = %change.group, leaving = %change.leaving, joining = %change.joining, "membership.resume")
        }
        Notice::Ended(change, outcome) => {
            tracing::info!(group = %change.group, leaving = %change.leaving, joining = %change.joining, ?outcome, "membership.end")
        }
        Notice::Rebalancing(chosen) => {
            tracing::info!(group = %chosen.group, to = %chosen.to.name, why = %chosen.why, "membership.rebalance");
            REBALANCING_MOVES.add(usize::from(chosen.reason == RebalancingReason::Slow), 1);
        }
        Notice::WithoutSpare(group, node, zone) => {
            tracing::warn!(%group, %node, %zone, "membership.wait: no other storage node of its zone can take its copy");
        }
        Notice::NotGrown { why, again_in } => {
            tracing::warn!(%why, ?again_in, "volume.grow: the groups that there are grow beyond their size");
        }
    }
}
