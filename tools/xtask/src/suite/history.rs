//! The last result and the duration of each job, in a file that is replaced whenever a job ends.
//!
//! A pass begins by marking its jobs as pending. It is finished when none of them is pending or failed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, bail};

use super::job::Job;
use super::options::Scale;
use super::report::{Outcome, Verdict};

const HEADER: &str = "job\tresult\tscale\tseconds\tlast_passed_unix_time\n";
const PENDING: &str = "pending";

/// The contents of one such file.
pub struct History {
    file: PathBuf,
    rows: BTreeMap<String, Row>,
}

#[derive(Clone, Copy)]
struct Row {
    /// `None` while the job is pending.
    verdict: Option<Verdict>,
    scale: Scale,
    seconds: u64,
    /// Zero if it has never passed.
    passed_at: u64,
}

impl Row {
    const NEW: Row = Row {
        verdict: None,
        scale: Scale::Small,
        seconds: 0,
        passed_at: 0,
    };

    fn parse(line: &str) -> Result<(String, Row)> {
        let [name, verdict, scale, seconds, passed_at] = Vec::from_iter(line.split('\t'))[..] else {
            bail!("a row has five columns");
        };
        let row = Row {
            verdict: (verdict != PENDING).then(|| Verdict::named(verdict)).transpose()?,
            scale: Scale::named(scale)?,
            seconds: seconds.parse()?,
            passed_at: passed_at.parse()?,
        };
        Ok((name.to_owned(), row))
    }

    fn is_finished(&self) -> bool {
        matches!(self.verdict, Some(Verdict::Passed | Verdict::Skipped))
    }
}

impl History {
    pub fn load(file: &Path) -> Result<History> {
        let text = if file.exists() {
            fs::read_to_string(file)?
        } else {
            String::new()
        };
        let parse = |line| {
            Row::parse(line).with_context(|| format!("{} has the invalid row {line:?}; remove it", file.display()))
        };
        Ok(History {
            file: file.to_owned(),
            rows: text.lines().skip(1).map(parse).collect::<Result<_>>()?,
        })
    }

    pub fn file(&self) -> &Path {
        &self.file
    }

    /// A long job at the end would leave the other cores idle. A job without a duration may be long.
    pub fn sort_longest_first(&self, jobs: &mut [Job]) {
        jobs.sort_by_key(|job| (self.row(&job.name).seconds != 0, Reverse(self.row(&job.name).seconds)));
    }

    /// Removes the rows of tests that no longer exist.
    pub fn forget_all_but(&mut self, jobs: &[Job]) {
        let test = |name: &str| name.split('@').next().map(str::to_owned);
        let tests = Vec::from_iter(jobs.iter().map(|job| test(&job.name)));
        self.rows.retain(|name, _| tests.contains(&test(name)));
    }

    /// What remains of the pass over these jobs, the least recently passed first. After a finished pass, that is all of them.
    pub fn resume(&mut self, mut jobs: Vec<Job>, scale: Scale, restarts: bool) -> Result<Vec<Job>> {
        let is_unfinished = |job: &Job| self.rows.get(&job.name).is_some_and(|row| !row.is_finished());
        if !restarts && jobs.iter().any(is_unfinished) {
            let all_count = jobs.len();
            jobs.retain(|job| !self.row(&job.name).is_finished() || self.row(&job.name).scale < scale);
            println!(
                "==> resuming a pass with {} of its {all_count} jobs; RESTART=1 begins a new one",
                jobs.len()
            );
        }
        // A fix is checked at once.
        jobs.sort_by_key(|job| {
            (
                self.row(&job.name).verdict != Some(Verdict::Failed),
                self.row(&job.name).passed_at,
            )
        });
        for job in &jobs {
            let row = self.rows.entry(job.name.clone()).or_insert(Row::NEW);
            row.verdict.take_if(|verdict| *verdict != Verdict::Failed);
        }
        self.store().map(|()| jobs)
    }

    pub fn record(&mut self, outcome: &Outcome, scale: Scale) -> Result<()> {
        let row = Row {
            verdict: Some(outcome.verdict()),
            scale,
            seconds: outcome.elapsed.as_secs().max(1),
            passed_at: match outcome.verdict() {
                Verdict::Passed => UNIX_EPOCH.elapsed()?.as_secs(),
                _ => self.row(&outcome.name).passed_at,
            },
        };
        self.rows.insert(outcome.name.clone(), row);
        self.store()
    }

    fn row(&self, name: &str) -> Row {
        self.rows.get(name).copied().unwrap_or(Row::NEW)
    }

    fn store(&self) -> Result<()> {
        let mut text = HEADER.to_owned();
        for (name, row) in &self.rows {
            let verdict = row.verdict.map_or(PENDING, Verdict::name);
            text += &format!(
                "{name}\t{verdict}\t{}\t{}\t{}\n",
                row.scale.name(),
                row.seconds,
                row.passed_at
            );
        }
        let next = self.file.with_extension("next");
        let stored = fs::write(&next, text).and_then(|()| fs::rename(&next, &self.file));
        stored.with_context(|| format!("write {}", self.file.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_continues_until_every_job_has_passed_and_then_begins_again() -> Result<()> {
        let file = std::env::temp_dir().join(format!("borealis-history-{}.tsv", std::process::id()));
        fs::write(&file, format!("{HEADER}a\tok\tsmall\t1\t200\nb\tok\tsmall\t1\t100\n"))?;
        let resume = |scale, restarts| -> Result<String> {
            let jobs = ["a", "b", "c"].map(|name| Job {
                name: name.to_owned(),
                ..Job::default()
            });
            let remaining = History::load(&file)?.resume(jobs.to_vec(), scale, restarts)?;
            Ok(remaining.into_iter().map(|job| job.name).collect())
        };
        let end = |name: &str, has_failed: bool| {
            let outcome = Outcome {
                name: name.to_owned(),
                failure: has_failed.then(String::new),
                ..Outcome::default()
            };
            History::load(&file)?.record(&outcome, Scale::Small)
        };
        assert_eq!(resume(Scale::Small, false)?, "cba");
        end("c", false)?;
        assert_eq!(resume(Scale::Small, false)?, "ba");
        end("a", true)?;
        assert_eq!(resume(Scale::Small, false)?, "ab");
        assert_eq!(resume(Scale::Full, false)?, "abc");
        end("c", false)?;
        assert_eq!(resume(Scale::Small, true)?, "abc");
        ["a", "b", "c"].into_iter().try_for_each(|name| end(name, false))?;
        assert_eq!(resume(Scale::Small, false)?, "abc");
        Ok(fs::remove_file(file)?)
    }
}
