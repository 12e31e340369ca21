//! Everything that can happen in a simulated world.

use segment::Read;
use units::{Epoch, SegmentId};
use volume::VolumeDescriptor;
use wire_format::message::{Request, Response};

use crate::names::WriterId;
use crate::world::node::{Arrival, ReplyTo};
use crate::world::writer::News;

/// Everything that can happen.
#[derive(Debug)]
pub(crate) enum Event {
    Arrive {
        node: usize,
        arrival: Arrival,
    },
    ArriveAtBoot {
        node: usize,
        boot: u64,
        arrival: Arrival,
    },
    GroupCommit {
        node: usize,
        boot: u64,
    },
    Synced {
        node: usize,
        boot: u64,
    },
    NodeTick {
        node: usize,
        boot: u64,
    },
    Maintain {
        node: usize,
        boot: u64,
    },
    /// The node's repairer looks what there is to do.
    Repair {
        node: usize,
        boot: u64,
    },
    /// A read that a segment permitted is carried out.
    Read {
        node: usize,
        boot: u64,
        segment: SegmentId,
        to: ReplyTo,
        read: Box<Read>,
    },
    StartNode {
        node: usize,
    },
    Connect {
        writer: WriterId,
        node: usize,
    },
    Response {
        writer: WriterId,
        node: usize,
        connection: u64,
        segment: SegmentId,
        response: Box<Response>,
    },
    News {
        writer: WriterId,
        news: News,
    },
    WriterTick {
        writer: WriterId,
    },
    WriterWork {
        writer: WriterId,
    },
    ReaderWork {
        writer: WriterId,
    },
    /// A reader waits no longer for an answer.
    NoAnswer {
        writer: WriterId,
        question: u64,
    },
    GiveUp {
        writer: WriterId,
    },
    Wake {
        writer: WriterId,
    },
    Swap {
        writer: WriterId,
        descriptor: Box<VolumeDescriptor>,
    },
    ReadAgain {
        writer: WriterId,
        descriptor: Box<VolumeDescriptor>,
    },
    /// An opener dies if it has not opened the volume yet.
    KillOpener {
        writer: WriterId,
    },
    /// A rival begins if the opener has not opened the volume yet.
    Duel {
        writer: WriterId,
    },
    /// An opener that took an epoch hears of it only now.
    BeginOpening {
        /// Of the metadata store.
        life: u64,
        epoch: Epoch,
        revision: u64,
        descriptor: Box<VolumeDescriptor>,
    },
    /// A paused node goes on, with everything that came meanwhile.
    Thaw {
        node: usize,
    },
    /// There is room on a disk again.
    DiskFreed {
        node: usize,
    },
    PutMetadataBack,
    /// What the operator wanted of a node is over.
    WishEnds {
        node: usize,
    },
    ForkTick,
    ForkAnswer {
        number: usize,
        asked: Box<Request>,
        response: Box<Response>,
    },
    Supervise,
    Fault,
}

impl Event {
    /// The node whose process it is that something happens to.
    pub(crate) fn process(&self) -> Option<usize> {
        match self {
            Event::Arrive { node, .. }
            | Event::ArriveAtBoot { node, .. }
            | Event::GroupCommit { node, .. }
            | Event::Synced { node, .. }
            | Event::NodeTick { node, .. }
            | Event::Maintain { node, .. }
            | Event::Repair { node, .. }
            | Event::Read { node, .. } => Some(*node),
            _ => None,
        }
    }
}
