//! The messages between the epoch holders of two regions, as lines of JSON.
//!
//! Each holder subscribes to every other one. It sends a [`Hello`] and then [`Call`]s, and receives [`Event`]s.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use units::{Epoch, Lsn};

use crate::members::Shared;
use crate::progress::Lag;
use crate::protocol::Order;
use crate::record::Refusal;
use crate::report::Report;
use crate::serialization::{epoch, text};

/// The version that a subscriber speaks.
pub const VERSION: u32 = 1;
/// The versions that a publisher accepts. One release adds a version here, and only the next one raises [`VERSION`].
pub const VERSIONS_ACCEPTED: RangeInclusive<u32> = VERSION..=VERSION;

/// The first message in each direction.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// See [`VERSION`].
    pub version: u32,
    /// The sender's key in [`Shared::members`].
    pub member: String,
    /// Distinguishes the sender's process from its predecessors.
    pub process: u64,
    /// The sender's host.
    pub host: String,
    /// What the sender knows.
    pub shared: Shared,
}

/// A question with the number that its answer repeats.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Call(pub u64, pub Question);

/// What a subscriber asks for. An [`Update`] precedes every answer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Question {
    /// Only that update.
    Ping,
    /// Refused if the publisher's settings would not start a server.
    CheckSettings,
    /// The publisher carries the order out, and never forwards it.
    Order(Order),
    /// A durable position at which a reader can start.
    StartingPoint,
}

/// The answer to a question that was not refused.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answer {
    /// The question has no other result.
    Done,
    /// Where a reader can start.
    StartingPoint {
        /// The term of the writer.
        #[serde(with = "epoch")]
        term: Epoch,
        /// The end of a flush.
        #[serde(with = "text")]
        at: Lsn,
        /// The engine's state at that position.
        state: Vec<u8>,
    },
}

/// What a publisher sends.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Event {
    /// Why the subscriber is not served. Nothing follows.
    Refused(String),
    /// The first event otherwise. A subscriber that has been removed gets no other.
    Hello(Hello),
    /// Sent when it has changed.
    Shared(Shared),
    /// Sent when it has changed, and before any report that depends on it.
    Volume(Option<PublishedVolume>),
    /// Also serves as the heartbeat.
    Update(Update),
    /// Answers the call with this number.
    Answer(u64, Result<Answer, Refusal>),
}

/// The primary's volume.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PublishedVolume {
    /// The term to which its log belongs.
    #[serde(with = "epoch")]
    pub term: Epoch,
    /// The text of its descriptor.
    pub descriptor: String,
    /// The host of each storage node.
    pub hosts: BTreeMap<String, String>,
}

/// The publisher's present state.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Update {
    /// Its own report.
    pub report: Report,
    /// From the primary: the lag of each secondary, by its member ID.
    pub lags: BTreeMap<String, Lag>,
    /// From the primary: commits wait for the RPO.
    pub is_rpo_exceeded: bool,
}
