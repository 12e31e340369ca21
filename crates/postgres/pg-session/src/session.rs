//! What a session has beside its conversation, as a journal of changes. What the values mean is the backend's business.

use std::collections::BTreeMap;

use crate::fields;

/// What a value is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Topic {
    /// The application's name and the certificate with which the client has logged in.
    Identity,
    /// The libraries that the backend has loaded.
    Libraries,
    /// All settings that the session has made.
    Settings,
    /// The last `ParameterStatus` of each name.
    Parameter,
    /// Each prepared statement that has a name.
    Statement,
    /// The one that has none.
    Unnamed,
    /// What `currval` and `lastval` know, while the session has no backend.
    Sequences,
    /// The state of `random()`, if the session has seeded it.
    Random,
}

const TOPICS: [Topic; 8] = [
    Topic::Identity,
    Topic::Libraries,
    Topic::Settings,
    Topic::Parameter,
    Topic::Statement,
    Topic::Unnamed,
    Topic::Sequences,
    Topic::Random,
];

/// An entry of the journal. Where a topic has one value, its name is empty.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change<'a> {
    /// A name has this value.
    Set(Topic, &'a [u8], &'a [u8]),
    /// A name has none.
    Remove(Topic, &'a [u8]),
    /// No name has one.
    Clear(Topic),
}

const SET: u8 = 0;
const REMOVE: u8 = 1;
const CLEAR: u8 = 2;

impl<'a> Change<'a> {
    /// Appends it as three fields.
    pub(crate) fn encode(self, journal: &mut Vec<u8>) {
        let (operation, topic, name, value): (_, _, &[u8], &[u8]) = match self {
            Change::Set(topic, name, value) => (SET, topic, name, value),
            Change::Remove(topic, name) => (REMOVE, topic, name, &[]),
            Change::Clear(topic) => (CLEAR, topic, &[], &[]),
        };
        for field in [&[operation, topic as u8], name, value] {
            fields::put(journal, field);
        }
    }

    fn take(journal: &mut &'a [u8]) -> Option<Change<'a>> {
        let [&[operation, topic], name, value] = fields::take(journal)? else {
            return None;
        };
        let topic = *TOPICS.get(usize::from(topic))?;
        match operation {
            SET => Some(Change::Set(topic, name, value)),
            REMOVE => Some(Change::Remove(topic, name)),
            CLEAR => Some(Change::Clear(topic)),
            _ => None,
        }
    }
}

/// What a journal comes to.
#[derive(Default, PartialEq, Eq, Debug)]
pub struct Session<'a> {
    topics: [BTreeMap<&'a [u8], &'a [u8]>; TOPICS.len()],
}

impl<'a> Session<'a> {
    /// `None` if these bytes are no journal.
    pub fn read(mut journal: &'a [u8]) -> Option<Session<'a>> {
        let mut topics = Session::default().topics;
        while !journal.is_empty() {
            match Change::take(&mut journal)? {
                Change::Set(topic, name, value) => drop(topics[topic as usize].insert(name, value)),
                Change::Remove(topic, name) => drop(topics[topic as usize].remove(name)),
                Change::Clear(topic) => topics[topic as usize].clear(),
            }
        }
        Some(Session { topics })
    }

    /// The size of the unnamed statement that a journal comes to; 0: there is none.
    pub(crate) fn unnamed_bytes(mut journal: &[u8]) -> usize {
        std::iter::from_fn(|| Change::take(&mut journal)).fold(0, |bytes, change| match change {
            Change::Set(Topic::Unnamed, _, statement) => statement.len(),
            Change::Clear(Topic::Unnamed) => 0,
            _ => bytes,
        })
    }

    /// The value of a name.
    pub fn get(&self, topic: Topic, name: &[u8]) -> Option<&'a [u8]> {
        self.topics[topic as usize].get(name).copied()
    }

    /// All names of a topic, with their values.
    pub fn all(&self, topic: Topic) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        self.topics[topic as usize].iter().map(|(name, value)| (*name, *value))
    }

    /// The shortest journal that comes to the same.
    pub fn journal(&self) -> Vec<u8> {
        let mut journal = Vec::new();
        for topic in TOPICS {
            for (name, value) in self.all(topic) {
                Change::Set(topic, name, value).encode(&mut journal);
            }
        }
        journal
    }
}
