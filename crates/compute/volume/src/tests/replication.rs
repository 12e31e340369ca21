//! The receiver against updates written by hand.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use units::{Epoch, GroupId, Lsn, Position, SegmentId};
use wire_format::stream::{Command, Update};
use wire_format::{Batch, Elsewhere, EncodedBatch, FlushHeader, Item, Refusal};

use crate::replication::{Replication, ReplicationEffect, StreamError};
use crate::{Share, VolumeDescriptor};

const EPOCH: Epoch = Epoch::from_raw(1);
const ALL: [u8; 3] = [1, 2, 3];

fn lsn(raw: u64) -> Lsn {
    Lsn::from_raw(raw)
}

fn id(group: u8, node: u8) -> SegmentId {
    SegmentId::from_bytes([16 * group + node; 16])
}

/// Each group has a full segment on the nodes 1 to 3.
fn source(groups_count: u8) -> VolumeDescriptor {
    let mut source = super::recovery::descriptor();
    source.timelines.clear();
    let mut entry = source.groups.remove(0);
    entry.members.truncate(ALL.len());
    for group in 0..groups_count {
        entry.group = group.into();
        for (member, node) in entry.members.iter_mut().zip(ALL) {
            (member.segment, member.node) = (id(group, node), node.to_string());
        }
        source.groups.push(entry.clone());
    }
    source.opened_by(EPOCH, Lsn::ZERO)
}

fn share(group: u32, end: u64) -> Share {
    let end = lsn(end);
    Share {
        items: vec![Item::Record {
            end,
            bytes: Bytes::from(format!("group {group}")),
        }],
        elsewhere: vec![Elsewhere {
            end,
            touches: vec![group],
        }],
    }
}

/// The batch of the first of `groups`. If that is group 0, its header names them all.
fn batch(groups: &[u32], previous: u64, end: u64) -> EncodedBatch {
    let Share { items, elsewhere } = share(groups[0], end);
    EncodedBatch::new(Batch {
        volume: source(1).volume,
        group: GroupId::from_raw(groups[0]),
        epoch: EPOCH,
        end: lsn(end),
        previous: Position::new(EPOCH, lsn(previous)),
        header: (groups[0] == 0).then(|| FlushHeader {
            groups: groups.iter().copied().map(GroupId::from_raw).collect(),
            boundary: lsn(end),
            written_at_us: 0,
            marks: Bytes::new(),
            catalog: Vec::new(),
            page_flags: Vec::new(),
        }),
        items,
        elsewhere,
    })
}

/// It starts after 100 with a window of 50, and all its effects are kept.
struct Receiver {
    replication: Replication,
    effects: Vec<ReplicationEffect>,
    now: Duration,
}

impl Receiver {
    fn new(groups_count: u8) -> Receiver {
        let mut replication = Replication::new(&source(groups_count), lsn(100), 50).unwrap();
        let (mut effects, now) = (Vec::new(), Duration::ZERO);
        for node in ALL {
            replication.connected(now, &node.to_string(), &mut effects);
        }
        Receiver {
            replication,
            effects,
            now,
        }
    }

    fn commands(&self, to: u8) -> impl Iterator<Item = &Command> {
        self.effects.iter().filter_map(move |effect| match effect {
            ReplicationEffect::Send { node, command } if *node == to.to_string() => Some(command),
            _ => None,
        })
    }

    /// Each subscription with the LSN after which it began.
    fn subscriptions(&self) -> Vec<(SegmentId, u64)> {
        let mut open = BTreeMap::new();
        for command in ALL.into_iter().flat_map(|node| self.commands(node)) {
            match command {
                Command::Subscribe { segment, after } => open.insert(*segment, after.raw()),
                Command::Unsubscribe(segment) => open.remove(segment),
                _ => None,
            };
        }
        Vec::from_iter(open)
    }

    fn update(&mut self, node: u8, fill: impl FnOnce(&mut Update)) {
        let mut update = Update {
            commands_count: self.commands(node).count() as u64,
            ..Update::default()
        };
        fill(&mut update);
        self.replication
            .update(self.now, &node.to_string(), update, &mut self.effects);
    }

    fn receive(&mut self, node: u8, batches: &[EncodedBatch]) {
        self.update(node, |update| update.batches = batches.to_vec());
    }

    fn refuse_as_collected(&mut self, group: u8, node: u8) {
        let refusal = Refusal::LogCollected {
            oldest: Position::new(EPOCH, lsn(120)),
        };
        self.update(node, |update| update.refusals.push((id(group, node), refusal)));
    }

    fn wait(&mut self, time_ms: u64, heard: &[u8]) {
        self.now += Duration::from_millis(time_ms);
        heard
            .iter()
            .for_each(|node| self.replication.heard(self.now, &node.to_string()));
        self.replication.tick(self.now, &mut self.effects);
    }

    fn take(&mut self) -> Result<Option<u64>, StreamError> {
        Ok(self.replication.take_flush()?.map(|flush| flush.end.raw()))
    }
}

#[test]
fn a_flush_waits_for_its_parts_and_a_group_is_followed_only_while_it_is_written() {
    let mut receiver = Receiver::new(3);
    receiver.receive(1, &[batch(&[0, 2], 100, 110), batch(&[0], 110, 120)]);
    assert_eq!(receiver.subscriptions(), [(id(0, 1), 100), (id(2, 1), 100)]);
    assert_eq!(receiver.take(), Ok(None));
    receiver.receive(1, &[batch(&[2], 40, 110), batch(&[2], 110, 130)]);
    let flush = receiver.replication.take_flush().unwrap().unwrap();
    assert_eq!(flush.lead, share(0, 110));
    assert_eq!(flush.others, [(GroupId::from_raw(2), share(2, 110))]);
    receiver.receive(1, &[batch(&[0, 2], 120, 130)]);
    assert_eq!([(); 3].map(|()| receiver.take().unwrap()), [Some(120), Some(130), None]);
    receiver.wait(10_000, &ALL);
    assert_eq!(receiver.subscriptions(), [(id(0, 1), 100)]);
}

#[test]
fn a_flush_longer_than_the_window_gets_its_parts_and_nothing_follows_until_it_is_taken() {
    let mut receiver = Receiver::new(2);
    receiver.receive(1, &[batch(&[0, 1], 100, 900)]);
    let covers =
        |command: &Command| matches!(command, Command::Advance(window) if window.limit.min(window.durable) == lsn(900));
    assert!(receiver.commands(1).any(covers));
    receiver.receive(1, &[batch(&[1], 0, 900), batch(&[0], 900, 910)]);
    assert_eq!([(); 2].map(|()| receiver.take().unwrap()), [Some(900), None]);
}

#[test]
fn a_silent_segment_is_replaced_but_a_slow_or_cut_link_changes_nothing() {
    let mut receiver = Receiver::new(1);
    receiver.receive(1, &[batch(&[0], 100, 110)]);
    receiver.wait(200, &[2]);
    (0..20).for_each(|_| receiver.wait(50, &[]));
    assert!(!receiver.replication.is_connected(receiver.now));
    receiver.wait(5000, &ALL);
    assert_eq!(receiver.subscriptions(), [(id(0, 1), 100)]);
    (0..20).for_each(|_| receiver.wait(50, &[3]));
    assert_eq!(receiver.subscriptions(), [(id(0, 3), 110)]);
    for node in [1, 3] {
        receiver.receive(node, &[batch(&[0], 110, 120)]);
    }
    assert_eq!([(); 3].map(|()| receiver.take().unwrap()), [Some(110), Some(120), None]);
}

#[test]
fn a_segment_that_stays_behind_is_replaced_although_it_makes_progress() {
    let mut receiver = Receiver::new(1);
    for end in [110, 120, 130] {
        assert_eq!(receiver.subscriptions(), [(id(0, 1), 100)]);
        receiver.receive(1, &[batch(&[0], end - 10, end)]);
        receiver.update(1, |update| update.drained = Some(lsn(140)));
        receiver.wait(200, &ALL);
    }
    assert_eq!(receiver.subscriptions(), [(id(0, 2), 130)]);
}

#[test]
fn a_batch_that_breaks_the_chain_is_not_taken() {
    for wrong in [batch(&[0], 105, 110), batch(&[0], 95, 110), batch(&[0, 0], 100, 110)] {
        let mut receiver = Receiver::new(1);
        receiver.receive(1, &[wrong]);
        receiver.wait(50, &ALL);
        assert_eq!(receiver.take(), Ok(None));
        assert_eq!(receiver.subscriptions(), [(id(0, 2), 100)]);
    }
}

#[test]
fn the_log_is_collected_once_every_segment_says_so_and_earlier_flushes_are_taken() {
    let mut receiver = Receiver::new(2);
    receiver.receive(1, &[batch(&[0], 100, 110), batch(&[0, 1], 110, 120)]);
    for node in ALL {
        assert_eq!(receiver.subscriptions()[1], (id(1, node), 110));
        receiver.refuse_as_collected(1, node);
        receiver.wait(50, &ALL);
    }
    assert_eq!(
        [(); 2].map(|()| receiver.take()),
        [Ok(Some(110)), Err(StreamError::Collected)]
    );
}

#[test]
fn the_refusal_of_a_batch_that_has_arrived_from_elsewhere_does_not_count() {
    let mut receiver = Receiver::new(1);
    receiver.receive(2, &[batch(&[0], 100, 120)]);
    for node in ALL {
        receiver.refuse_as_collected(0, node);
        receiver.wait(50, &ALL);
    }
    assert_eq!([(); 2].map(|()| receiver.take()), [Ok(Some(120)), Ok(None)]);
}

#[test]
fn unavailable_segments_delay_that_verdict_only_for_a_while() {
    let mut receiver = Receiver::new(1);
    for _ in 0..6 {
        assert_eq!(receiver.take(), Ok(None));
        receiver.refuse_as_collected(0, 1);
        receiver.wait(1000, &[1]);
    }
    assert_eq!(receiver.take(), Err(StreamError::Collected));
}

#[test]
fn a_new_group_is_followed_once_the_source_names_it_and_an_earlier_source_is_refused() {
    let mut receiver = Receiver::new(1);
    receiver.receive(1, &[batch(&[0, 1], 100, 110)]);
    let later = source(2).opened_by(Epoch::from_raw(2), lsn(110));
    receiver.replication.set_source(&later, &mut receiver.effects).unwrap();
    assert!(
        receiver
            .replication
            .set_source(&source(2), &mut receiver.effects)
            .is_err()
    );
    receiver.wait(50, &ALL);
    assert_eq!(receiver.subscriptions(), [(id(0, 1), 100), (id(1, 1), 100)]);
    receiver.receive(1, &[batch(&[1], 0, 110), batch(&[0], 110, 120)]);
    assert_eq!(
        [(); 2].map(|()| receiver.take().unwrap()),
        [Some(110), None],
        "the second flush was abandoned"
    );
}
