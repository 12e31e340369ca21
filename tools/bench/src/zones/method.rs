//! The report's description of how it was measured.

use anyhow::Result;
use harness::postgresql_major;

use super::Sizes;
use super::data::{AGING_PASSES_COUNT, DataSet, VACUUMED_ROWS_COUNT};
use super::system::System;
use super::workloads::{LOADED_ROWS_COUNT, WARM_UP_SECONDS};
use super::zone::{DISK_LATENCY, DISK_LIMIT, ROUND_TRIP};

const COUNTS: &str = "Costs are for one transaction or operation, and include whatever the system does meanwhile. Work that is deferred \
    beyond the measured time is not counted. A backend sleeps once for each statement of its client, and otherwise when it waits, \
    mostly for a page. Disk requests are those of all three block devices.";
const LIMITS: &str = "The writer's zone has one CPU, without its storage nodes. The storage nodes, the other zones, the client and the \
    emulation share the other CPUs. **A row in which those are more than 80% busy measures this machine rather than the system.** \
    Borealis's daemons need a fixed amount of memory, which is a larger share of a zone here than of a real host. Rounds of writes \
    are too short for stock's checkpoints and for Borealis's largest compactions.";

pub fn paragraphs(sizes: &Sizes, data_sets: &[DataSet], systems: &mut [System]) -> Result<Vec<String>> {
    systems[0].limit_disks(true)?;
    let [one, many] = systems[0].zones()[0].disk.probe_reads()?;
    systems[0].limit_disks(false)?;
    let Sizes {
        memory,
        rounds,
        seconds,
        ..
    } = sizes;
    let zones = format!(
        "Each system runs PostgreSQL {} in three zones with a round trip of {ROUND_TRIP:?}. Clients are in the writer's zone, and \
         use TLS. A zone has {memory} MiB of memory in a cgroup, including the kernel's caches, and one disk like {} with a latency of \
         {DISK_LATENCY:?}. The disk is ext4 on a loop device over FUSE. `dd` read {one:.0} blocks a second from it with one request at \
         a time, and {many:.0} with eight.",
        postgresql_major(),
        DISK_LIMIT.name()
    );
    let size = |data: &DataSet| format!("{} rows in {} MiB", data.rows_count, data.mebibytes);
    let data = format!(
        "The data is one table in sysbench's layout for each size: {}, with both indexes. It compresses to about half. \
         {AGING_PASSES_COUNT} passes have each updated a third of its pages. All keys are chosen uniformly, and the rows of an index \
         range or a bitmap scan are on scattered pages. These queries have one client.",
        Vec::from_iter(data_sets.iter().map(size)).join(" and ")
    );
    let turns = format!(
        "The systems take {rounds} turns each, in alternating order, and the other one is stopped meanwhile. A turn ends with stock's \
         checkpoint or Borealis's pending compactions, which are not measured. It begins with empty caches and the vacuum, whose operations are the {VACUUMED_ROWS_COUNT} rows on whose pages it has work. The indexes are then \
         prewarmed, and so is a table that fits into memory. Each workload runs for {seconds} s after a warm-up of {WARM_UP_SECONDS} s. \
         The load inserts {LOADED_ROWS_COUNT} rows and builds their primary key."
    );
    let mut all = vec![zones];
    all.extend(systems.iter().map(|system| system.servers.describe()));
    all.extend([data, turns, COUNTS.to_owned(), LIMITS.to_owned()]);
    Ok(all)
}
