//! A running `pgbench` or sysbench, which reports on consecutive intervals while its sessions stay connected.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use harness::{Lines, SOON, end_of, new_directory};
use rustix::process::{Pid, Signal, kill_process};

use crate::latency;
use crate::output::{number, rate};

/// A client's command with its connection and workload.
pub enum Program {
    Pgbench(Command),
    Sysbench(Command),
}

/// What the client did in an interval.
pub struct Interval {
    /// Transactions a second.
    pub rate: f64,
    latencies: Latencies,
}

enum Latencies {
    /// `pgbench` has logged them in this folder, between these Unix times.
    Logged(PathBuf, Range<f64>),
    P99Ms(f64),
}

impl Interval {
    /// The p99 latency in milliseconds. Reading the log takes CPU time, so this is called after the round.
    pub fn p99_ms(&self) -> Result<f64> {
        let (folder, times) = match &self.latencies {
            Latencies::P99Ms(reported) => return Ok(*reported),
            Latencies::Logged(folder, times) => (folder, times),
        };
        let mut within = String::new();
        for file in std::fs::read_dir(folder)? {
            let log = std::fs::read_to_string(file?.path())?;
            within.extend(
                log.split_inclusive('\n')
                    .filter(|line| logged_at(line).is_some_and(|time| times.contains(&time))),
            );
        }
        Ok(latency::of(&within, 0)?.p99)
    }
}

/// The Unix time in a line of `pgbench`'s log.
fn logged_at(line: &str) -> Option<f64> {
    let mut fields = line.strip_suffix('\n')?.rsplit(' ').map(str::parse::<f64>);
    Some(fields.next()?.ok()? / 1e6 + fields.next()?.ok()?)
}

/// It runs until it is dropped.
pub struct Client {
    process: Child,
    output: Lines,
    /// The lengths of the remaining intervals in seconds.
    intervals: VecDeque<u32>,
    /// Only `pgbench` has a log.
    log_folder: Option<PathBuf>,
    /// The Unix time of `pgbench`'s last progress report.
    reported_at: f64,
}

impl Client {
    /// Starts the program for intervals of these lengths in seconds.
    pub fn start(program: Program, clients_count: u32, intervals: &[u32]) -> Result<Client> {
        let (mut command, log_folder) = match program {
            Program::Pgbench(mut command) => {
                let folder = new_directory("pgbench");
                command.args(["-n", "-j2", "-T1000000", "-P1", "--progress-timestamp", "-l"]);
                command.args([
                    format!("-c{clients_count}"),
                    format!("--log-prefix={}/log", folder.display()),
                ]);
                (command, Some(folder))
            }
            Program::Sysbench(mut command) => {
                let ends = (1..=intervals.len()).map(|count| intervals[..count].iter().sum::<u32>().to_string());
                command.arg(format!("--report-checkpoints={}", Vec::from_iter(ends).join(",")));
                command.args([
                    &format!("--threads={clients_count}"),
                    "--time=0",
                    "--percentile=99",
                    "run",
                ]);
                (command, None)
            }
        };
        let (output, writer) = std::io::pipe()?;
        let process = command
            .stdin(Stdio::null())
            .stdout(writer.try_clone()?)
            .stderr(writer)
            .spawn();
        Ok(Client {
            process: process.context("start the client")?,
            output: Lines::of(output),
            intervals: intervals.iter().copied().collect(),
            log_folder,
            reported_at: std::time::UNIX_EPOCH.elapsed()?.as_secs_f64(),
        })
    }

    /// Waits for the end of the next interval.
    pub fn next_interval(&mut self) -> Result<Interval> {
        let seconds = self.intervals.pop_front().context("no interval is left")?;
        let Some(folder) = self.log_folder.clone() else {
            let report = self.read_through("99th percentile:", seconds)?;
            return Ok(Interval {
                rate: rate(&report)?,
                latencies: Latencies::P99Ms(number(&report, "99th percentile")?),
            });
        };
        let (began, mut transactions) = (self.reported_at, 0.0);
        for _ in 0..seconds {
            // For example: `progress: 1700000000.123 s, 720.0 tps, lat 44.1 ms stddev 9.2, 0 failed`.
            let report = self.read_through("progress:", 1)?.replace(" s, ", "\nrate ");
            let time = number(&report, "progress")?;
            transactions += number(&report, "rate")? * (time - self.reported_at);
            self.reported_at = time;
        }
        Ok(Interval {
            rate: transactions / (self.reported_at - began),
            latencies: Latencies::Logged(folder, began..self.reported_at),
        })
    }

    /// The output up to the next line with `label`, which is due in `seconds`.
    fn read_through(&self, label: &str, seconds: u32) -> Result<String> {
        let (mut text, limit) = (String::new(), SOON + std::time::Duration::from_secs(seconds.into()));
        while !text.contains(label) {
            let line = self
                .output
                .wait_for(label, limit, |_| true)
                .with_context(|| text.clone())?;
            ensure!(
                !line.contains("FATAL") && !line.contains("error:"),
                "the client failed: {line}"
            );
            text += &(line + "\n");
        }
        Ok(text)
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // On SIGALRM, `pgbench` ends as at its time limit, and writes the rest of its log.
        let signal = if self.log_folder.is_some() {
            Signal::ALARM
        } else {
            Signal::KILL
        };
        let signaled = kill_process(Pid::from_child(&self.process), signal).context("send a signal");
        if let Err(error) = signaled.and_then(|()| end_of(&mut self.process, "the client", SOON)) {
            eprintln!("stop the client: {error:#}");
        }
    }
}
