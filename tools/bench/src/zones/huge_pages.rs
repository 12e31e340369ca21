//! Huge pages for stock PostgreSQL, which gets none unless the administrator allows them.

use anyhow::{Context, Result};

/// The kernel allocates up to this many on demand, and frees them after use.
const LIMIT_FILE: &str = "/sys/kernel/mm/hugepages/hugepages-2048kB/nr_overcommit_hugepages";
const PAGE_MEBIBYTES: u64 = 2;

/// The machine's limit is raised until this is dropped.
pub struct HugePages {
    limit_before: u64,
}

impl HugePages {
    pub fn allow(mebibytes: u64) -> Result<HugePages> {
        let text = std::fs::read_to_string(LIMIT_FILE).with_context(|| format!("read {LIMIT_FILE}"))?;
        let limit_before = text.trim().parse()?;
        set_limit(limit_before + mebibytes / PAGE_MEBIBYTES)?;
        Ok(HugePages { limit_before })
    }
}

impl Drop for HugePages {
    fn drop(&mut self) {
        if let Err(error) = set_limit(self.limit_before) {
            eprintln!("{error:#}");
        }
    }
}

fn set_limit(count: u64) -> Result<()> {
    std::fs::write(LIMIT_FILE, count.to_string()).with_context(|| format!("write {count} to {LIMIT_FILE}"))
}
