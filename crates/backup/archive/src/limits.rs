//! How large an archive's parts become. Readers need none of it.

/// While nothing is written, a manifest says so this often.
pub(crate) const IDLE_US_MAX: u64 = 300_000_000;

/// The simulator has smaller ones, so that short histories reach every level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// Increments that a chain has for each level. With one more, an increment of the next level spans them.
    pub increments_per_level: usize,
    /// What the increments on a base weigh at least before another base is worth it.
    pub generation_bytes_min: u64,
    /// An object takes no further part once it has so many bytes.
    pub object_bytes: usize,
    /// An increment takes no further flushes once it has so many cuts: they are in memory.
    pub cuts_max: usize,
    /// A routine check reads no further object once it has read this many bytes.
    pub check_bytes: u64,
    /// Objects that a check, or re-encryption, reads at once.
    pub check_reads_max: usize,
    /// Re-encryption writes a checkpoint after this many bytes, or after a multiple of it in a large repository.
    pub checkpoint_bytes: u64,
    /// A longer time without an increment does not count toward the retention period: the cluster was stopped, or the clock has jumped.
    pub pause_us_max: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            increments_per_level: 15,
            generation_bytes_min: 256 << 20,
            object_bytes: 8 << 20,
            cuts_max: 1 << 20,
            check_bytes: 16 << 20,
            check_reads_max: 16,
            checkpoint_bytes: 256 << 20,
            pause_us_max: 2 * IDLE_US_MAX,
        }
    }
}

impl Limits {
    /// The defaults, for increments that begin at this interval.
    pub fn for_interval(every_us: u64) -> Limits {
        let usual = Limits::default();
        Limits {
            pause_us_max: usual.pause_us_max + 2 * every_us,
            ..usual
        }
    }

    /// A checkpoint rewrites about 250 bytes for each reference to an object. The interval keeps that near 1% of the work.
    pub(crate) fn checkpoint_interval_bytes(&self, references_count: u64) -> u64 {
        self.checkpoint_bytes.saturating_mul(1 + references_count / 10_000)
    }

    /// Whether so many increments below a level are too many for a chain.
    pub(crate) fn is_too_long(&self, count: usize, level: u32) -> bool {
        level as usize * self.increments_per_level < count
    }
}
