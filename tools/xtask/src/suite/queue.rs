//! Runs jobs in their order, as many at a time as keep the CPUs busy.
//!
//! Some tests compute and others wait, so a fixed number would either waste the CPUs or starve the daemons until their leases end.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::job::{Job, Running, Settings};
use super::load::Load;
use super::report::Outcome;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How the jobs of one run are scheduled.
pub struct Queue {
    pub settings: Settings,
    /// The lower number of jobs always runs. More start only while the machine has idle time.
    pub concurrency: RangeInclusive<usize>,
    /// No job starts after this time.
    pub deadline: Option<Instant>,
}

impl Queue {
    /// Prints a line for each job that ends, and passes its outcome to `record`.
    pub fn run(&self, jobs: &[Job], mut record: impl FnMut(&Outcome) -> Result<()>) -> Result<Vec<Outcome>> {
        let (mut outcomes, mut deferred) = (Vec::new(), Vec::new());
        let mut finish = |outcome: Outcome| {
            let (number, seconds) = (outcomes.len() + 1, outcome.elapsed.as_secs_f64());
            println!(
                "{number:4}/{} {:7} {seconds:4.0} s  {}",
                jobs.len(),
                outcome.verdict().name(),
                outcome.name
            );
            record(&outcome).map(|()| outcomes.push(outcome))
        };
        self.drain(jobs, &self.concurrency, |job, outcome| {
            if 1 < *self.concurrency.end() && outcome.needs_idle_machine() {
                println!("{} depends on timing, and will run alone", job.name);
                deferred.push(job.clone());
                return Ok(());
            }
            finish(outcome)
        })?;
        self.drain(&deferred, &(1..=1), |_, outcome| finish(outcome))?;
        Ok(outcomes)
    }

    fn drain(
        &self,
        jobs: &[Job],
        concurrency: &RangeInclusive<usize>,
        mut finish: impl FnMut(&Job, Outcome) -> Result<()>,
    ) -> Result<()> {
        let has_time = |_: &&Job| self.deadline.is_none_or(|deadline| Instant::now() < deadline);
        let mut waiting = jobs.iter().take_while(has_time);
        let (mut running, mut load) = (Vec::<Running>::new(), Load::now()?);
        loop {
            let has_room = load.has_room()? && running.len() < *concurrency.end();
            if has_room || running.len() < *concurrency.start() {
                match waiting.next() {
                    Some(job) => running.push(job.start(&self.settings, 1 < *concurrency.end())?),
                    None if running.is_empty() => return Ok(()),
                    None => {}
                }
            }
            std::thread::sleep(POLL_INTERVAL);
            for mut one in std::mem::take(&mut running) {
                match one.poll()? {
                    Some(outcome) => finish(one.job, outcome)?,
                    None => running.push(one),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::suite::report::conclude;

    fn sample(test: &str) -> Job {
        Job {
            name: test.to_owned(),
            program: concat!(env!("CARGO_MANIFEST_DIR"), "/samples/test-program.sh").into(),
            arguments: vec![test.to_owned()],
            directory: ".".into(),
            ..Job::default()
        }
    }

    fn queue(name: &str, timeout: Duration) -> Queue {
        let logs = std::env::temp_dir().join(format!("borealis-runner-{name}-{}", std::process::id()));
        Queue {
            settings: Settings {
                environment: Vec::new(),
                timeout,
                logs,
            },
            concurrency: 2..=2,
            deadline: None,
        }
    }

    #[test]
    fn each_job_has_one_outcome_and_only_failures_keep_their_logs() -> Result<()> {
        let queue = queue("outcomes", Duration::MAX);
        let mut jobs = [
            "crashes",
            "dies",
            "fails",
            "is_late",
            "needs_idle_machine",
            "passes",
            "skips",
        ]
        .map(sample)
        .to_vec();
        jobs.push(sample("unavailable").skipped("it needs PostgreSQL 18"));
        let mut outcomes = queue.run(&jobs, |_| Ok(()))?;
        outcomes.sort_by_key(|outcome| outcome.name.clone());
        let seen = Vec::from_iter(outcomes.iter().map(|one| {
            format!(
                "{} {}: {}; {}",
                one.verdict().name(),
                one.name,
                one.counts(),
                one.logs.join("server.log").exists()
            )
        }));
        let expected = [
            "FAILED crashes: 0 passed, 1 failed, 0 skipped; true",
            "FAILED dies: 0 passed, 1 failed, 0 skipped; true",
            "FAILED fails: 0 passed, 1 failed, 0 skipped; true",
            "FAILED is_late: 0 passed, 1 failed, 0 skipped; true",
            "ok needs_idle_machine: 1 passed, 0 failed, 0 skipped; false",
            "ok passes: 1 passed, 0 failed, 0 skipped; false",
            "skipped skips: 0 passed, 0 failed, 1 skipped; false",
            "skipped unavailable: 0 passed, 0 failed, 1 skipped; false",
        ];
        assert_eq!(seen, expected);
        assert!(conclude(&outcomes[..1], 0, "", true).is_err());
        assert!(conclude(&outcomes[4..], 0, "", true).is_ok());
        let refusal = conclude(&outcomes[4..], 0, "", false).unwrap_err().to_string();
        assert!(
            refusal.ends_with("\nskips: it needs root\nunavailable: it needs PostgreSQL 18"),
            "{refusal}"
        );
        Ok(fs::remove_dir_all(queue.settings.logs)?)
    }

    #[test]
    fn a_test_that_hangs_is_killed_and_none_starts_after_the_deadline() -> Result<()> {
        let mut queue = queue("hang", Duration::ZERO);
        let outcomes = queue.run(&[sample("hangs")], |_| Ok(()))?;
        assert_eq!(outcomes[0].failure.as_deref(), Some("timed out after 0ns"));
        queue.deadline = Some(Instant::now());
        assert!(queue.run(&[sample("passes")], |_| Ok(()))?.is_empty());
        Ok(fs::remove_dir_all(queue.settings.logs)?)
    }
}
