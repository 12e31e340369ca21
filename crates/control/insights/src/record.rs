//! What one instance did during one second, minute or hour.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use control_api::insights::Dimension;
use load_sample::{QueryCounts, Sample};
use serde::{Deserialize, Serialize};

use crate::config::{QUERIES_MAX, SESSION_KINDS_MAX};
use crate::meter::{Reading, Usage, WRITE_BYTES};

/// Stands for the values that a record had no room for.
pub(crate) const OTHER: &str = "(other)";
/// No count in one record is larger.
const COUNT_MAX: u64 = 1 << 46;

/// Query texts by their IDs.
pub(crate) type Texts = BTreeMap<String, String>;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Record {
    /// Unix time.
    pub start: u64,
    /// How often each kind of session was sampled, which is its active time in seconds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sessions: Vec<(SessionKind, u64)>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub queries: BTreeMap<String, QueryCounts>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
    /// The meter reading up to which the usage is recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reading: Option<Reading>,
}

/// The wait event, query ID, user, host, database and application of a session.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SessionKind([String; 6]);

impl SessionKind {
    pub fn value<'a>(&'a self, dimension: Dimension, instance: &'a str) -> &'a str {
        let [wait, query, user, host, database, application] = &self.0;
        match dimension {
            Dimension::Wait => wait,
            Dimension::WaitType => wait.split_once(':').map_or(wait, |(kind, _)| kind),
            Dimension::Query => query,
            Dimension::User => user,
            Dimension::Host => host,
            Dimension::Database => database,
            Dimension::Application => application,
            Dimension::Instance => instance,
        }
    }
}

impl Record {
    pub fn at(start: u64) -> Record {
        Record {
            start,
            ..Record::default()
        }
    }

    /// Adds a sample, and returns the texts of its queries.
    pub fn add_sample(&mut self, sample: Sample) -> Texts {
        let mut texts = Texts::new();
        let mut identify = |text: String| {
            let id = query_id(&text);
            texts.insert(id.clone(), text);
            id
        };
        for one in sample.sessions {
            let kind = [
                one.wait,
                identify(one.query),
                one.user,
                one.host,
                one.database,
                one.application,
            ];
            self.sessions.push((SessionKind(kind), 1));
        }
        for (text, counts) in sample.queries {
            *self.queries.entry(identify(text)).or_default() += counts;
        }
        texts
    }

    /// Adds a later record.
    pub fn add(&mut self, later: Record) {
        self.sessions.extend(later.sessions);
        for (id, counts) in later.queries {
            *self.queries.entry(id).or_default() += counts;
        }
        if let Some(usage) = later.usage {
            self.usage.get_or_insert_default().add(usage);
        }
        self.reading = later.reading.or(self.reading.take());
    }

    /// A corrupt file can hold numbers whose sums would overflow.
    pub fn is_plausible(&self) -> bool {
        let seconds = self.sessions.iter().map(|(_, seconds)| *seconds);
        let counts = self
            .queries
            .values()
            .flat_map(|one| [one.calls, one.reads, one.wal_bytes, one.elapsed_us]);
        let usage = self.usage.iter().flat_map(|usage| {
            usage.instance_seconds.values().copied().chain([
                usage.volume_seconds,
                usage.acu_seconds,
                usage.reads,
                usage.writes,
                usage.wal_bytes,
            ])
        });
        seconds.chain(counts).chain(usage).all(|count| count <= COUNT_MAX)
    }

    pub fn has_activity(&self) -> bool {
        !self.sessions.is_empty() || !self.queries.is_empty()
    }

    pub fn query_ids(&self) -> BTreeSet<String> {
        let ids = self.sampled_queries().chain(self.queries.keys().map(String::as_str));
        ids.filter(|id| *id != OTHER).map(str::to_owned).collect()
    }

    /// Brings the record within its limits, without changing any sum.
    pub fn trim(&mut self) {
        self.combine_sessions();
        self.sessions.sort_by_key(|(_, seconds)| Reverse(*seconds));
        for (SessionKind([_wait, rest @ ..]), _) in self.sessions.iter_mut().skip(SESSION_KINDS_MAX) {
            rest.fill(OTHER.to_owned());
        }
        self.combine_sessions();

        let mut queries = Vec::from_iter(std::mem::take(&mut self.queries));
        let sampled = BTreeSet::from_iter(self.sampled_queries());
        queries.sort_by_cached_key(|(id, counts)| {
            Reverse((
                sampled.contains(id.as_str()),
                counts.calls + counts.reads + counts.wal_bytes / WRITE_BYTES,
            ))
        });
        for (rank, (id, counts)) in queries.into_iter().enumerate() {
            let id = if rank < QUERIES_MAX { id } else { OTHER.to_owned() };
            *self.queries.entry(id).or_default() += counts;
        }
    }

    fn sampled_queries(&self) -> impl Iterator<Item = &str> {
        self.sessions
            .iter()
            .map(|(SessionKind([_, query, ..]), _)| query.as_str())
    }

    fn combine_sessions(&mut self) {
        let mut combined = BTreeMap::new();
        for (kind, seconds) in self.sessions.drain(..) {
            *combined.entry(kind).or_default() += seconds;
        }
        self.sessions.extend(combined);
    }
}

/// The 64-bit FNV-1a hash of a normalized statement.
fn query_id(text: &str) -> String {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    match text {
        "" => OTHER.to_owned(),
        _ => format!("{:016x}", text.bytes().fold(0xcbf2_9ce4_8422_2325, step)),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use load_sample::{Counters, Session};

    use super::*;

    /// A record in which each of these statements was called once and sampled once.
    pub(crate) fn running(start: u64, statements: &[String]) -> (Record, Texts) {
        let sessions = statements.iter().cloned().map(|query| Session {
            query,
            ..Session::default()
        });
        let queries = statements.iter().map(|text| {
            (
                text.clone(),
                QueryCounts {
                    calls: 1,
                    ..QueryCounts::ZERO
                },
            )
        });
        let mut record = Record::at(start);
        let texts = record.add_sample(Sample::new(sessions.collect(), queries.collect(), Counters::default()));
        (record, texts)
    }

    #[test]
    fn trimming_keeps_the_sums_and_the_largest_query() {
        let (mut record, _) = running(
            0,
            &Vec::from_iter((0..1000).map(|number| format!("t{}", number.min(990)))),
        );
        record.trim();
        assert_eq!(
            (record.sessions.len(), record.queries.len()),
            (SESSION_KINDS_MAX + 1, QUERIES_MAX + 1)
        );
        assert_eq!(record.sessions.iter().map(|(_, seconds)| seconds).sum::<u64>(), 1000);
        assert_eq!(record.queries.values().map(|counts| counts.calls).sum::<u64>(), 1000);
        assert_eq!(record.queries[&query_id("t990")].calls, 10);
        assert_eq!(query_id("a"), "af63dc4c8601ec8c");
    }
}
