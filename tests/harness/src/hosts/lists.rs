//! Clients of either engine that append to a few hot lists and read them, and the check that every value that they saw has lasted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use anyhow::{Context, Result, anyhow, ensure};

use super::clients::{Connection, Verdict};
use super::lan::locked;
use super::network::Network;
use super::roaming::{self, Work};

/// The clients are spread over three hosts, and only those of the writer's host get its last answers when that is cut off.
const APPENDERS_COUNT: usize = 15;
const READERS_COUNT: usize = 3;
/// So many lists are appended to at a time.
const HOT_LISTS_COUNT: u64 = 2;
/// After so many appends the next lists follow, so that none gets long.
const GENERATION_APPENDS: u64 = 200;

/// The running clients. Each element is a number that is appended once.
pub struct Lists {
    record: Arc<Mutex<Record>>,
    clients: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Record {
    is_stopped: bool,
    /// MySQL has no `RETURNING`, so only the readers see its values.
    has_returning: bool,
    next_element: u64,
    acknowledged: BTreeSet<u64>,
    failed: BTreeSet<u64>,
    /// The values of each list that were read, without those that are a prefix of a later one.
    seen: BTreeMap<u64, Vec<String>>,
}

fn list_of(element: u64) -> u64 {
    element / GENERATION_APPENDS * HOT_LISTS_COUNT + element % HOT_LISTS_COUNT
}

fn rows(answer: &str) -> Result<Vec<(u64, &str)>> {
    let rows = answer.lines().map(|line| {
        let (list, elements) = line.split_once('|').with_context(|| format!("a list in {line:?}"))?;
        Ok((list.parse()?, elements))
    });
    rows.collect()
}

fn read_all(network: &Network) -> Result<String> {
    let mut answer = String::new();
    network.wait_for("the lists", || {
        answer = network.sql("SELECT id, elements FROM lists.list")?;
        Ok(true)
    })?;
    Ok(answer)
}

/// Describes the values that were seen, and are no prefix of their lists.
fn lost_values(seen: &BTreeMap<u64, Vec<String>>, lists: &BTreeMap<u64, &str>) -> Vec<String> {
    let mut anomalies = Vec::new();
    for (list, values) in seen {
        let last = lists.get(list).unwrap_or(&"");
        let lost = values.iter().filter(|value| !last.starts_with(*value));
        anomalies.extend(lost.map(|value| format!("a value of list {list} did not last: {value} became {last}")));
    }
    anomalies
}

impl Lists {
    /// Creates the table `lists.list`, and starts the clients.
    pub fn start(network: &Network) -> Result<Lists> {
        network.sql("CREATE SCHEMA lists; CREATE TABLE lists.list (id bigint PRIMARY KEY, elements text)")?;
        let has_returning = !network.sql("SELECT version()")?.starts_with("8.");
        let record = Arc::new(Mutex::new(Record {
            has_returning,
            ..Record::default()
        }));
        let start = |number| {
            let (network, record) = (network.clone(), record.clone());
            let step = if number < APPENDERS_COUNT { append } else { read };
            std::thread::spawn(move || roaming::run(&network, number, &Client { record, step }))
        };
        Ok(Lists {
            clients: (0..APPENDERS_COUNT + READERS_COUNT).map(start).collect(),
            record,
        })
    }

    /// Waits until `count` appends that begin after this call are acknowledged.
    pub fn wait_for_more(&self, network: &Network, count: usize) -> Result<()> {
        let first = locked(&self.record).next_element;
        network.wait_for("acknowledged appends", || {
            Ok(count <= locked(&self.record).acknowledged.range(first..).count())
        })
    }

    /// Whether a value that was read so far is lost. The clients continue.
    pub fn has_lost_value(&self, network: &Network) -> Result<bool> {
        let seen = locked(&self.record).seen.clone();
        let answer = read_all(network)?;
        Ok(!lost_values(&seen, &BTreeMap::from_iter(rows(&answer)?)).is_empty())
    }

    /// Stops the clients, and describes each difference between what they were told and what the database has.
    pub fn anomalies(mut self, network: &Network) -> Result<Vec<String>> {
        locked(&self.record).is_stopped = true;
        for client in std::mem::take(&mut self.clients) {
            client.join().map_err(|_| anyhow!("a client has panicked"))?;
        }
        let answer = read_all(network)?;
        let (lists, record) = (BTreeMap::from_iter(rows(&answer)?), locked(&self.record));
        ensure!(!record.seen.is_empty(), "no list was read");
        eprintln!("lists: {} appends were acknowledged", record.acknowledged.len());
        let (mut present, mut anomalies) = (BTreeSet::new(), Vec::new());
        for element in lists.values().flat_map(|elements| elements.split_terminator(',')) {
            if !present.insert(element.parse::<u64>()?) {
                anomalies.push(format!("{element} was appended twice"));
            }
        }
        let lost = record.acknowledged.difference(&present);
        anomalies.extend(lost.map(|element| format!("{element} was acknowledged, and is lost")));
        let failed = record.failed.intersection(&present);
        anomalies.extend(failed.map(|element| format!("{element} was reported as failed, and exists")));
        anomalies.extend(lost_values(&record.seen, &lists));
        Ok(anomalies)
    }
}

impl Drop for Lists {
    fn drop(&mut self) {
        locked(&self.record).is_stopped = true;
    }
}

struct Client {
    record: Arc<Mutex<Record>>,
    step: fn(&mut Connection, &Mutex<Record>) -> Result<()>,
}

impl Work for Client {
    fn is_stopped(&self) -> bool {
        locked(&self.record).is_stopped
    }

    fn step(&self, connection: &mut Connection) -> Result<()> {
        (self.step)(connection, &self.record)
    }
}

fn append(connection: &mut Connection, record: &Mutex<Record>) -> Result<()> {
    let element = {
        let next = &mut locked(record).next_element;
        std::mem::replace(next, *next + 1)
    };
    let update = match connection {
        Connection::Postgresql(_) => {
            "ON CONFLICT (id) DO UPDATE SET elements = CONCAT(list.elements, excluded.elements)"
        }
        Connection::Mariadb { .. } => "ON DUPLICATE KEY UPDATE elements = CONCAT(elements, VALUES(elements))",
    };
    let list = list_of(element);
    let returning = if locked(record).has_returning {
        "RETURNING id, elements"
    } else {
        ""
    };
    match connection.sql(&format!(
        "INSERT INTO lists.list VALUES ({list}, '{element},') {update} {returning}"
    )) {
        Ok(answer) => {
            locked(record).acknowledged.insert(element);
            note_seen(record, &answer);
            Ok(())
        }
        Err(error) => {
            if matches!(Verdict::of(&error), Verdict::Failed) {
                locked(record).failed.insert(element);
            }
            Err(error)
        }
    }
}

fn read(connection: &mut Connection, record: &Mutex<Record>) -> Result<()> {
    let first = list_of(locked(record).next_element).saturating_sub(2 * HOT_LISTS_COUNT);
    note_seen(
        record,
        &connection.sql(&format!("SELECT id, elements FROM lists.list WHERE {first} <= id"))?,
    );
    Ok(())
}

fn note_seen(record: &Mutex<Record>, answer: &str) {
    for (list, value) in rows(answer).expect("the statement returns lists") {
        let mut record = locked(record);
        let values = record.seen.entry(list).or_default();
        if !values.iter().any(|known| known.starts_with(value)) {
            values.retain(|known| !value.starts_with(known));
            values.push(value.to_owned());
        }
    }
}
