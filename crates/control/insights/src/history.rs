//! The files with one instance's records. `docs/internals/formats/load-history.md` describes them.
//!
//! The instance's sampler appends to the finest tier, and one maintenance thread writes the others. Readers take no lock: they skip a
//! line that is incomplete, and a file that has just expired.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use cluster_records::files::{make_folder, remove_file, remove_folder};
use cluster_records::layout::{InstanceEntry, Layout};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::config::{TEXTS_BYTES_MAX, TIERS, Tier};
use crate::meter::Reading;
use crate::record::{Record, Texts};
use crate::window::{GRACE_SECONDS, Window};

const RECORDS: &str = "records";
const TEXTS: &str = "texts";
/// An interval is rolled up so long after its end, when its last record has been written.
const SETTLING_SECONDS: u64 = 15;

/// The history of one instance.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct History {
    pub instance: String,
    /// What the instance shares with the writers that it has replaced.
    pub lineage: String,
    folder: PathBuf,
}

/// Appends to one tier.
pub(crate) struct Appender {
    history: History,
    tier: &'static Tier,
    /// The current file of texts, and the IDs in it.
    known: (PathBuf, BTreeSet<String>),
}

/// The folder that has a folder for each cluster's ID.
pub(crate) fn root(home: &Layout) -> PathBuf {
    home.directory().join("insights")
}

/// The names in a folder, which need not exist.
pub(crate) fn names(folder: &Path) -> Result<Vec<String>> {
    let entries = unless_missing(fs::read_dir(folder), folder)?.into_iter().flatten();
    entries
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect()
}

impl History {
    pub fn of(home: &Layout, cluster_id: &str, instance: &InstanceEntry) -> History {
        History::new(
            &root(home).join(cluster_id),
            &instance.name,
            instance.identity.lineage(),
        )
    }

    /// The histories of a cluster's present and former instances on this host.
    pub fn all(home: &Layout, cluster_id: &str) -> Result<Vec<History>> {
        let (folder, is_known) = (
            root(home).join(cluster_id),
            names(&root(home))?.iter().any(|id| id == cluster_id),
        );
        let names = if is_known { names(&folder)? } else { Vec::new() };
        let parts = names.iter().filter_map(|name| name.rsplit_once('.'));
        Ok(parts
            .map(|(instance, lineage)| History::new(&folder, instance, lineage))
            .collect())
    }

    fn new(parent: &Path, instance: &str, lineage: &str) -> History {
        History {
            instance: instance.to_owned(),
            lineage: lineage.to_owned(),
            folder: parent.join(format!("{instance}.{lineage}")),
        }
    }

    pub fn appender(&self, tier: &'static Tier) -> Appender {
        Appender {
            history: self.clone(),
            tier,
            known: Default::default(),
        }
    }

    /// Visits the coarsest records that fit the period, and then the finer ones that are not rolled up yet.
    pub fn read(&self, window: Window, mut visit: impl FnMut(Record)) -> Result<()> {
        let mut from = window.start;
        for tier in TIERS
            .iter()
            .rev()
            .filter(|tier| window.period.is_multiple_of(tier.resolution))
        {
            self.scan(tier, from..window.end, |record| {
                from = from.max(record.start + tier.resolution);
                visit(record);
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Finds the texts of queries that ran within a range of time.
    pub fn texts(&self, mut ids: BTreeSet<String>, range: Range<u64>) -> Result<Texts> {
        let mut texts = Texts::new();
        for tier in &TIERS {
            for start in self.files(tier, &range)?.into_iter().rev() {
                if ids.is_empty() {
                    return Ok(texts);
                }
                read_lines(&self.file(tier, start, TEXTS), |(id, text): (String, String)| {
                    texts.extend(ids.take(&id).map(|id| (id, text)));
                    Ok(())
                })?;
            }
        }
        Ok(texts)
    }

    pub fn last_reading(&self, now: u64) -> Result<Option<Reading>> {
        let mut readings = TIERS
            .iter()
            .filter_map(|tier| self.last(tier, now, |record| record.reading).transpose());
        readings.next().transpose()
    }

    /// Rolls up the intervals that have ended, and then deletes the files that have expired.
    pub fn maintain(&self, now: u64) -> Result<()> {
        for (fine, coarse) in TIERS.iter().zip(&TIERS[1..]) {
            self.roll_up(fine, coarse, now)?;
        }
        let (mut files_count, mut expired_count) = (0, 0);
        for tier in &TIERS {
            for start in self.files(tier, &(0..u64::MAX))? {
                files_count += 1;
                if start + tier.file_span + tier.retention + GRACE_SECONDS < now {
                    remove_file(&self.file(tier, start, TEXTS))?;
                    remove_file(&self.file(tier, start, RECORDS))?;
                    expired_count += 1;
                }
            }
        }
        if 0 < expired_count && expired_count == files_count {
            remove_folder(&self.folder)?;
        }
        Ok(())
    }

    fn roll_up(&self, fine: &Tier, coarse: &'static Tier, now: u64) -> Result<()> {
        let align = |at: u64| at - at % coarse.resolution;
        let from = self
            .last(coarse, now, |record| Some(record.start + coarse.resolution))?
            .unwrap_or(0);
        let mut appender = self.appender(coarse);
        let mut write = |record: Record| -> Result<()> {
            let range = record.start..record.start + coarse.resolution;
            Ok(appender.append(record, |ids| self.texts(ids, range))?.sync_data()?)
        };
        let mut open: Option<Record> = None;
        self.scan(fine, from..align(now.saturating_sub(SETTLING_SECONDS)), |record| {
            let start = align(record.start);
            open.take_if(|open| open.start < start).map(&mut write).transpose()?;
            open.get_or_insert_with(|| Record::at(start)).add(record);
            Ok(())
        })?;
        open.map_or(Ok(()), write)
    }

    /// The last value that `pick` finds in a tier. Records from the future, which a wrong clock has left, are ignored.
    fn last<T>(&self, tier: &Tier, now: u64, pick: impl Fn(Record) -> Option<T>) -> Result<Option<T>> {
        let (mut files, mut last) = (self.files(tier, &(0..now + 1))?, None);
        while let Some(start) = files.pop().filter(|_| last.is_none()) {
            read_lines(&self.file(tier, start, RECORDS), |record: Record| {
                last = Some(record)
                    .filter(|record| record.start <= now)
                    .and_then(&pick)
                    .or(last.take());
                Ok(())
            })?;
        }
        Ok(last)
    }

    fn scan(&self, tier: &Tier, range: Range<u64>, mut visit: impl FnMut(Record) -> Result<()>) -> Result<()> {
        self.files(tier, &range)?.into_iter().try_for_each(|start| {
            read_lines(&self.file(tier, start, RECORDS), |record: Record| {
                match range.contains(&record.start) && record.is_plausible() {
                    true => visit(record),
                    false => Ok(()),
                }
            })
        })
    }

    /// The start times of the files that overlap a range, in ascending order.
    fn files(&self, tier: &Tier, range: &Range<u64>) -> Result<Vec<u64>> {
        let names = names(&self.folder.join(tier.name))?;
        let starts: BTreeSet<u64> = names
            .iter()
            .filter_map(|name| name.split_once('.')?.0.parse().ok())
            .collect();
        Ok(starts
            .into_iter()
            .filter(|start| range.start.max(*start) < range.end.min(start + tier.file_span))
            .collect())
    }

    fn file(&self, tier: &Tier, at: u64, kind: &str) -> PathBuf {
        self.folder
            .join(format!("{}/{}.{kind}", tier.name, at - at % tier.file_span))
    }
}

impl Appender {
    /// Appends a record, and those of its query texts that are new. Returns the record's file, which is not synced.
    pub fn append(
        &mut self,
        mut record: Record,
        texts: impl FnOnce(BTreeSet<String>) -> Result<Texts>,
    ) -> Result<File> {
        record.trim();
        make_folder(&self.history.folder.join(self.tier.name))?;
        let path = self.history.file(self.tier, record.start, TEXTS);
        if self.known.0 != path {
            let mut ids = BTreeSet::new();
            read_lines(&path, |(id, _): (String, String)| {
                ids.insert(id);
                Ok(())
            })?;
            self.known = (path.clone(), ids);
        }
        let missing = &record.query_ids() - &self.known.1;
        if !missing.is_empty()
            && unless_missing(path.metadata(), &path)?.is_none_or(|file| file.len() < TEXTS_BYTES_MAX)
        {
            let texts = texts(missing)?;
            append_lines(&path, &texts)?;
            self.known.1.extend(texts.into_keys());
        }
        append_lines(&self.history.file(self.tier, record.start, RECORDS), [record])
    }
}

/// Each value follows a newline, so that a torn write does not spoil the next one.
fn append_lines(path: &Path, values: impl IntoIterator<Item: Serialize>) -> Result<File> {
    let mut bytes = Vec::new();
    for value in values {
        bytes.push(b'\n');
        serde_json::to_writer(&mut bytes, &value)?;
    }
    let file = File::options().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all(&bytes).map(|()| file))
        .with_context(|| format!("write {}", path.display()))
}

fn read_lines<T: DeserializeOwned>(path: &Path, mut visit: impl FnMut(T) -> Result<()>) -> Result<()> {
    let Some(file) = unless_missing(File::open(path), path)? else {
        return Ok(());
    };
    for line in BufReader::new(file).split(b'\n') {
        if let Ok(value) = serde_json::from_slice(&line?) {
            visit(value)?;
        }
    }
    Ok(())
}

fn unless_missing<T>(result: io::Result<T>, path: &Path) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some).with_context(|| format!("read {}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{DAY, HOUR};
    use crate::record::tests::running;

    #[test]
    fn corruption_at_any_byte_is_survived() -> Result<()> {
        let history = History::new(
            &std::env::temp_dir(),
            "borealis-corruption",
            &std::process::id().to_string(),
        );
        let (mut record, texts) = running(DAY, &["a".to_owned()]);
        record.usage = Some(Default::default());
        let line = serde_json::to_vec(&record)?;
        let mut file = history.appender(&TIERS[0]).append(record, |_| Ok(texts))?;
        for at in 0..line.len() {
            for garbage in [
                &b""[..],
                b"\xff",
                b"\0",
                b"-",
                b"\"",
                b"\n",
                b"9",
                b"18446744073709551615",
            ] {
                file.write_all(&[b"\n", &line[..at], garbage, &line[at + 1..]].concat())?;
            }
        }
        history.maintain(2 * DAY)?;
        assert_eq!(history.last(&TIERS[2], DAY, |record| Some(record.start))?, Some(DAY));
        remove_folder(&history.folder)
    }

    #[test]
    fn every_second_counts_once_through_torn_writes_roll_ups_and_expiry() -> Result<()> {
        const START: u64 = 1000 * DAY;
        let history = History::new(
            &std::env::temp_dir(),
            "borealis-history",
            &std::process::id().to_string(),
        );
        let active_seconds = |end| -> Result<u64> {
            let (window, mut sum) = (
                Window {
                    start: START,
                    end,
                    period: HOUR,
                },
                0,
            );
            history.read(window, |record| sum += record.sessions[0].1)?;
            Ok(sum)
        };
        let (statements, mut appender) = (["SELECT \"a\nb\"".to_owned()], history.appender(&TIERS[0]));
        let times = (0..20).flat_map(|step| [0, 1, 30].map(|offset| START + step * 599 + offset));
        for (count, at) in (1..).zip(times) {
            let (mut record, texts) = running(at, &statements);
            record.reading = Some(Reading {
                pages_read: count,
                ..Reading::default()
            });
            appender.append(record, |_| Ok(texts))?.write_all(b"\n{\"start\":8")?;
            history.maintain(at)?;
            assert_eq!(active_seconds(at + 1)?, count);
        }

        let later = START + 30 * DAY;
        history.maintain(later)?;
        assert!(history.files(&TIERS[1], &(0..later))?.is_empty());
        assert_eq!(active_seconds(later)?, 60);
        assert_eq!(history.last_reading(later)?.map(|reading| reading.pages_read), Some(60));
        let (record, texts) = running(0, &statements);
        assert_eq!(history.texts(record.query_ids(), 0..later)?, texts);

        history.maintain(START + 100 * DAY)?;
        assert!(!history.folder.exists());
        Ok(())
    }
}
