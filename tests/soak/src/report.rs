//! The outcome of a run: `verdict.md` and `plot.svg`.

use std::fmt::Write as _;
use std::io::Write as _;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::growth::{self, SPAN_MIN, Trend, Verdict};
use crate::journal::Journal;
use crate::plot;
use crate::sampler::INSTANCES_FOLDER;
use crate::series::{Curves, Metric, Samples, Series};

const VERDICT_FILE: &str = "verdict.md";
const PLOT_FILE: &str = "plot.svg";
/// A daemon that keeps crashing fills the logs with the same finding.
const FAILURES_LISTED_MAX: usize = 30;

/// What a run has observed so far.
pub struct Report {
    title: String,
    pub samples: Samples,
    pub event_times: Vec<Duration>,
    pub one_writer_since: Option<Duration>,
    pub failures: Vec<String>,
}

impl Report {
    /// Replaces the files of an earlier run, so that an interrupted run does not leave that one's verdict.
    pub fn start(title: String, journal: &Journal) -> Result<Report> {
        writeln!(
            journal.create_file(VERDICT_FILE)?,
            "# The soak has not finished\n\n{title}"
        )?;
        journal.create_file(PLOT_FILE)?;
        Ok(Report {
            title,
            samples: Samples::start(journal.create_file("samples.csv")?)?,
            event_times: Vec::new(),
            one_writer_since: None,
            failures: Vec::new(),
        })
    }

    /// Judges the curves, writes the files, and fails if the run has.
    pub fn finish(mut self, journal: &Journal) -> Result<()> {
        let curves = self.samples.curves();
        let svg = plot::draw(&self.title, &curves, &self.event_times, journal.now())?;
        journal.create_file(PLOT_FILE)?.write_all(svg.as_bytes())?;
        let trends = self.trends(&curves);
        for (
            Series {
                metric, place, subject, ..
            },
            Trend { levels, verdict, .. },
        ) in &trends
        {
            if *verdict == Verdict::Unexplained {
                self.failures.push(format!(
                    "unexplained growth: {} of {subject} ({place}): {levels:.1?}",
                    metric.title()
                ));
            }
        }
        journal
            .create_file(VERDICT_FILE)?
            .write_all(self.page(&trends)?.as_bytes())?;
        for failure in self.failures.iter().take(FAILURES_LISTED_MAX) {
            journal.event(format_args!("FAILED: {failure}"))?;
        }
        ensure!(self.failures.is_empty(), "the soak has failed; see {VERDICT_FILE}");
        journal.event(format_args!(
            "passed; {} curves were long enough to be judged",
            trends.len()
        ))
    }

    fn trends<'a>(&self, curves: &'a Curves) -> Vec<(&'a Series, Trend)> {
        let mut trends = Vec::new();
        for (series, points) in curves {
            trends.extend(growth::judge(series, points).map(|trend| (series, trend)));
            // A failover may reset these, so they are also judged for the time of the last writer alone.
            let follows_writer = series.metric == Metric::P99 || series.subject == INSTANCES_FOLDER;
            if let Some(since) = self.one_writer_since.filter(|_| follows_writer) {
                let later = &points[points.partition_point(|point| point.time < since)..];
                trends.extend(growth::judge(series, later).map(|trend| (series, trend)));
            }
        }
        trends
    }

    fn page(&self, trends: &[(&Series, Trend)]) -> Result<String> {
        let outcome = if self.failures.is_empty() { "passed" } else { "failed" };
        let mut page = format!(
            "# The soak has {outcome}\n\n{}. It had {} events.\n\n",
            self.title,
            self.event_times.len()
        );
        for failure in self.failures.iter().take(FAILURES_LISTED_MAX) {
            writeln!(page, "- {}", failure.replace('\n', "\n  "))?;
        }
        writeln!(
            page,
            "\n## Growth\n\n{} curves have lasted {} minutes or more, and only those are judged. The levels are the lower quartiles \
             of a curve's last three quarters.\n\n| Metric | Place | Subject | Minutes | Levels | Verdict |\n|---|---|---|---:|---|---|",
            trends.len(),
            SPAN_MIN.as_secs() / 60
        )?;
        for (
            Series {
                metric, place, subject, ..
            },
            Trend {
                span,
                levels: [early, middle, late],
                verdict,
            },
        ) in trends
        {
            let verdict = match verdict {
                Verdict::Steady => "Steady".to_owned(),
                Verdict::Explained(reason) => format!("Grows, because {reason}"),
                Verdict::Unexplained => "**Grows without a reason**".to_owned(),
            };
            let (metric, minutes) = (metric.title(), span.as_secs() / 60);
            writeln!(
                page,
                "| {metric} | {place} | {subject} | {minutes} | {early:.1}, {middle:.1}, {late:.1} | {verdict} |"
            )?;
        }
        Ok(page)
    }
}
