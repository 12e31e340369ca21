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
use crate::record::{Record, Refusal};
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

impl Hello {
    /// Whether the sender, which is authenticated as `region`, is still a member. The error is the reason to refuse it.
    ///
    /// This region may have missed the sender's admission by a primary that is lost now. The sender's own list counts then.
    pub fn is_of_member(&self, region: &str, own: &Record) -> Result<bool, String> {
        if !VERSIONS_ACCEPTED.contains(&self.version) {
            return Err(format!(
                "version {} of the protocol between regions is not among {VERSIONS_ACCEPTED:?}",
                self.version
            ));
        }
        let claimed = self
            .shared
            .members
            .get(&self.member)
            .filter(|_| self.shared.members.contains_key(&own.member));
        match own.shared.members.get(&self.member).or(claimed) {
            Some(member) if member.region == region && own.shared.id == self.shared.id => Ok(!member.is_removed),
            _ => Err(format!(
                "the cluster in {region} is not a member of this global database"
            )),
        }
    }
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
    /// Refused if the publisher could not start a writer.
    Readiness,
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{History, Member, Settings};

    fn shared(id: &str, regions: &[&str]) -> Shared {
        let member = |region: &str| Member {
            region: region.to_owned(),
            cluster: "main".to_owned(),
            is_removed: false,
        };
        Shared {
            id: id.to_owned(),
            history: History::new("us".to_owned()),
            members: regions
                .iter()
                .map(|region| (region.to_string(), member(region)))
                .collect(),
            settings: Settings::default(),
        }
    }

    #[test]
    fn a_missed_admission_is_accepted_and_a_known_removal_prevails() {
        let mut own = Record::new("us".to_owned(), "us".to_owned(), shared("shop", &["us"]));
        let hello = |version, shared| Hello {
            version,
            member: "ap".to_owned(),
            process: 0,
            host: String::new(),
            shared,
        };
        let valid = hello(VERSION, shared("shop", &["us", "ap"]));
        assert_eq!(valid.is_of_member("ap", &own), Ok(true));
        assert!(valid.is_of_member("eu", &own).is_err());
        assert!(
            hello(VERSION + 1, valid.shared.clone())
                .is_of_member("ap", &own)
                .is_err()
        );
        for other in [
            shared("blog", &["us", "ap"]),
            shared("shop", &["us"]),
            shared("shop", &["ap"]),
        ] {
            assert!(hello(VERSION, other).is_of_member("ap", &own).is_err());
        }
        own.merge(&valid.shared);
        assert_eq!(own.remove("ap"), Ok(()));
        assert_eq!(valid.is_of_member("ap", &own), Ok(false));
    }
}
