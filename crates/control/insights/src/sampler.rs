//! The thread that samples and meters one instance, so that a frozen server delays no other.

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::sync::{Mutex, Weak};
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_config::capacity;
use cluster_config::isolation;
use cluster_config::parameters;
use cluster_records::layout::{Cluster, Layout};
use control_api::time::Time;
use daemon_clients::auto_pause::is_instance_paused;
use daemon_clients::scrape::PendingScrape;
use load_sample::{Counters, Sample};
use server_user::ServerUser;
use supervision::Process;

use crate::config::TIERS;
use crate::history::{Appender, History};
use crate::meter::{DEFAULT_CLASS, Reading, Usage};
use crate::record::{Record, Texts};
use crate::window;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const SAMPLE_BYTES_MAX: u64 = 16 << 20;
/// The time between two meter readings, with and without activity.
const BUSY_METER_SECONDS: u64 = 5;
const IDLE_METER_SECONDS: u64 = 30;
/// How long the thread of a paused instance sleeps, unless it is unparked after a resume.
const PAUSED_INTERVAL: Duration = Duration::from_secs(60);

/// An instance's latest counters, and when they arrived.
pub(crate) type Latest = Mutex<Option<(Instant, Counters)>>;

pub(crate) struct Sampler {
    layout: Layout,
    server_user: Option<ServerUser>,
    history: History,
    appender: Appender,
    latest: Weak<Latest>,
    /// The last reading that was written.
    reading: Option<Reading>,
    has_unmetered_activity: bool,
}

impl Sampler {
    pub fn new(layout: Layout, history: History, latest: Weak<Latest>) -> Result<Sampler> {
        Ok(Sampler {
            server_user: isolation::user_of(&layout, &Cluster::load(&layout)?.identity.id)?,
            layout,
            appender: history.appender(&TIERS[0]),
            reading: history.last_reading(window::now())?,
            history,
            latest,
            has_unmetered_activity: true,
        })
    }

    /// Runs until the owner of the latest counters drops them. A lasting error is logged once.
    pub fn run(mut self) {
        let mut is_failing = false;
        loop {
            if !self.has_unmetered_activity && is_instance_paused(&self.layout, &self.history.instance) {
                std::thread::park_timeout(PAUSED_INTERVAL);
            }
            // The middle of the second avoids the moment at which scheduled jobs begin.
            let late_ms = (Time::now().0.subsec_millisecond() + 500)
                .rem_euclid(1000)
                .unsigned_abs();
            std::thread::sleep(Duration::from_millis((1000 - late_ms).into()));
            let Some(latest) = self.latest.upgrade() else { return };
            let failure = self.step(&latest).err();
            if let Some(error) = failure.as_ref().filter(|_| !is_failing) {
                tracing::warn!(
                    cluster = self.layout.name(),
                    instance = self.history.instance,
                    "load.record: {error:#}"
                );
            }
            is_failing = failure.is_some();
        }
    }

    fn step(&mut self, latest: &Latest) -> Result<()> {
        let sample = self.sample();
        let (mut record, mut texts) = (Record::at(window::now()), Texts::new());
        match sample {
            Ok(sample) => {
                *latest.lock().expect("no holder has panicked") = Some((Instant::now(), sample.counters));
                texts = record.add_sample(sample);
                // A serverless instance uses capacity also while it is idle.
                self.has_unmetered_activity |= capacity::is_assigned(&self.layout, &self.history.instance);
            }
            // The server is stopped or starting, which the cluster's status reports.
            Err(error) => tracing::debug!(instance = self.history.instance, %error, "load.sample"),
        }
        self.has_unmetered_activity |= record.has_activity();
        let interval = if self.has_unmetered_activity {
            BUSY_METER_SECONDS
        } else {
            IDLE_METER_SECONDS
        };
        let is_due = self
            .reading
            .as_ref()
            .is_none_or(|last| interval <= last.at.abs_diff(record.start));
        if is_due && self.layout.cluster_file().exists() {
            self.meter(&mut record)?;
            // The first reading measures no time, so the second one follows soon. So does the last one before a pause.
            let has_used_capacity = record.usage.as_ref().is_some_and(|usage| 0 < usage.acu_seconds);
            self.has_unmetered_activity = self.reading.is_none() || has_used_capacity;
        }
        let reading = record.reading.clone();
        if record.has_activity() || reading.is_some() {
            self.appender.append(record, |ids| {
                Ok(texts.into_iter().filter(|(id, _)| ids.contains(id)).collect())
            })?;
        }
        self.reading = reading.or(self.reading.take());
        Ok(())
    }

    fn sample(&self) -> io::Result<Sample> {
        let socket = format!("instances/{}/sockets/{}", self.history.instance, load_sample::SOCKET);
        let (stream, mut bytes) = (UnixStream::connect(self.layout.directory().join(socket))?, Vec::new());
        self.server_user.map_or(Ok(()), |user| user.verify_peer(&stream))?;
        stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        stream.take(SAMPLE_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(serde_json::from_slice(&bytes)?)
    }

    fn meter(&self, record: &mut Record) -> Result<()> {
        let (cluster, name, at) = (Cluster::load(&self.layout)?, &self.history.instance, record.start);
        let before = self.reading.clone().unwrap_or(Reading {
            at,
            ..Reading::default()
        });
        let is_writer = cluster.writer().is_some_and(|writer| writer.name == *name);
        let is_receiver = is_writer && cluster_records::global::other_primary(&self.layout)?.is_some();
        let (reading, class) = match self.read_meter(&cluster, at, before.volume_bytes) {
            Some(reading) => {
                let class = parameters::read(&self.layout, cluster.engine, Some(name))?.class;
                // Neither a receiver nor the instance process of a stopped cluster runs a server.
                let is_hourly =
                    cluster.serves() && !is_receiver && cluster.scaling.range_of(class.as_deref()).is_none();
                (reading, is_hourly.then(|| class.unwrap_or(DEFAULT_CLASS.to_owned())))
            }
            None => (Reading { at, ..before.clone() }, None),
        };
        record.usage = Some(Usage::between(&before, &reading, class, is_writer));
        record.reading = Some(reading);
        Ok(())
    }

    /// `None` if the instance process does not run or does not answer.
    fn read_meter(&self, cluster: &Cluster, at: u64, last_volume_bytes: u64) -> Option<Reading> {
        let (name, directory) = (&self.history.instance, self.layout.directory());
        let process = Process::from_file(&self.layout.pid_file(name), directory)?;
        let scrape = PendingScrape::send(&self.layout, cluster, name)
            .ok()?
            .receive(Instant::now() + ANSWER_TIMEOUT)
            .ok()?;
        let value = |metric| scrape.value(metric).map(|value| value as u64);
        Some(Reading {
            at,
            process: process.token(directory).ok()?,
            pages_read: value("instance_pages_read_total")? + value("instance_scan_pages_total").unwrap_or(0),
            flushes: value("volume_flush_bytes_count")?,
            wal_bytes: value("volume_flush_bytes_sum")?,
            // An instance process of an earlier release has neither metric.
            acu_seconds: value("instance_acu_seconds_total").unwrap_or(0),
            is_paused: value("instance_paused") == Some(1),
            volume_bytes: value("volume_size_bytes")
                .filter(|bytes| 0 < *bytes)
                .unwrap_or(last_volume_bytes),
        })
    }
}
