//! How many of a cluster's instances write.

use anyhow::Result;
use control_api::require;

use super::cluster::{Cluster, InstanceEntry, WriterMode};

impl Cluster {
    /// Whether all its instances write, each to a volume of its own.
    pub fn has_several_writers(&self) -> bool {
        self.writers == WriterMode::Several
    }

    /// How many instances write.
    pub fn writers_count(&self) -> usize {
        1 + self.readers().filter(|entry| !self.is_reader(entry)).count()
    }

    /// Whether an instance serves only reads.
    pub fn is_reader(&self, instance: &InstanceEntry) -> bool {
        instance.reader && !self.has_several_writers()
    }

    /// Refuses a cluster with several writers. `restriction` continues the sentence "A cluster with several writers".
    pub fn require_single_writer(&self, restriction: &str) -> Result<()> {
        require!(!self.has_several_writers(), Unsupported, "a cluster with several writers {restriction}";
            "a clone has one writer, and so has the cluster after `borealis down` and `borealis up --writers 1`");
        Ok(())
    }
}
