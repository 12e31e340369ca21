//! What the autoscaler knows of a cluster at one time.

use std::time::Duration;

use control_api::scaling::AutoscalingPolicy;

/// What a policy can track.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Metric {
    /// The CPU utilization, in percent.
    Cpu,
    /// The number of client sessions.
    Connections,
}

/// The samples of one instance. `None` means that a sample is missing.
#[derive(Clone, Copy, Default, Debug)]
pub struct Load {
    /// The share of the CPUs that it may use.
    pub cpu_percent: Option<f64>,
    /// Its sessions, with or without a backend.
    pub connections: Option<f64>,
}

/// One reader.
#[derive(Clone, Default, Debug)]
pub struct Reader {
    /// Its name.
    pub name: String,
    /// Its age, if autoscaling has added it.
    pub added_ago: Option<Duration>,
    /// An endpoint lists it, or has no other instance.
    pub is_required: bool,
    /// It accepts clients.
    pub is_available: bool,
    /// The endpoints are moving its sessions away.
    pub is_draining: bool,
    /// Its samples.
    pub load: Load,
    /// Its backends, which include those of clients that use no endpoint.
    pub backends: Option<u64>,
}

/// A cluster whose writer is serving.
#[derive(Clone, Default, Debug)]
pub struct Observation {
    /// Its policy.
    pub policy: AutoscalingPolicy,
    /// The writer's samples. Its connections are only those of the reader endpoint.
    pub writer: Load,
    /// All readers.
    pub readers: Vec<Reader>,
    /// A proxy did not answer, so there may be more connections than were counted.
    pub is_partial: bool,
}

impl Load {
    fn of(self, metric: Metric) -> Option<f64> {
        match metric {
            Metric::Cpu => self.cpu_percent,
            Metric::Connections => self.connections,
        }
    }
}

impl Reader {
    pub(super) fn is_removable(&self) -> bool {
        self.added_ago.is_some() && !self.is_required
    }

    pub(super) fn is_empty(&self) -> bool {
        self.load.connections == Some(0.0) && self.backends == Some(0)
    }
}

impl Observation {
    /// The average of the available readers that have a sample. Without an available reader it is the writer's load.
    pub fn average(&self, metric: Metric) -> Option<f64> {
        let known = Vec::from_iter(self.samples(metric).into_iter().flatten());
        (!known.is_empty()).then(|| known.iter().sum::<f64>() / known.len() as f64)
    }

    /// The sum of the samples that exist.
    pub(super) fn total(&self, metric: Metric) -> f64 {
        self.samples(metric).into_iter().flatten().sum()
    }

    /// The average that there would be with one reader less. `None` if any sample is missing.
    pub(super) fn average_after_removal(&self, metric: Metric) -> Option<f64> {
        if self.is_partial || self.available_count() < self.readers.len() {
            return None;
        }
        let total = self.samples(metric).into_iter().sum::<Option<f64>>()?;
        match &self.readers[..] {
            [] => None,
            [last] => Some(total + self.writer_load(metric, last.load.connections?)?),
            all => Some(total / (all.len() - 1) as f64),
        }
    }

    pub(super) fn available_count(&self) -> usize {
        self.readers.iter().filter(|reader| reader.is_available).count()
    }

    pub(super) fn reader(&self, name: &str) -> Option<&Reader> {
        self.readers.iter().find(|reader| reader.name == name)
    }

    /// The least and the greatest number of readers. They are ordered even if the cluster's file was edited.
    pub(super) fn bounds(&self) -> (usize, usize) {
        let max = usize::from(self.policy.max_readers);
        (usize::from(self.policy.min_readers).min(max), max)
    }

    fn samples(&self, metric: Metric) -> Vec<Option<f64>> {
        if self.available_count() == 0 {
            return vec![self.writer_load(metric, 0.0)];
        }
        let available = self.readers.iter().filter(|reader| reader.is_available);
        available.map(|reader| reader.load.of(metric)).collect()
    }

    /// The writer's load counts only if the reader endpoint has sessions there, or would have with these further ones.
    fn writer_load(&self, metric: Metric, further_connections: f64) -> Option<f64> {
        match self.writer.connections? + further_connections == 0.0 {
            true => Some(0.0),
            false => self.writer.of(metric),
        }
    }
}
