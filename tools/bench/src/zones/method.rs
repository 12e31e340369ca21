//! The report's description of how it was measured.

use anyhow::Result;
use harness::postgresql_major;

use super::Engine;
use super::data::{AGING_PASSES_COUNT, AGING_READS_DIVISOR, DataSet, VACUUMED_ROWS_COUNT};
use super::lag::HEARTBEAT_PERIOD;
use super::sizes::Sizes;
use super::system::System;
use super::tpc::{PGBENCH_SCALE, WAREHOUSES_COUNT};
use super::workloads::{LOADED_ROWS_COUNT, Phase, SCANNED_ROWS_COUNT, SUSTAINED_FACTOR, WARM_UP_SECONDS, Workload};
use super::zone::DISK_LIMIT;

const COUNTS: &str = "Costs are for one transaction or operation, and include whatever the system does meanwhile. Work that is deferred \
    beyond the measured time is not counted. A backend sleeps once for each statement of its client, and otherwise when it waits, \
    mostly for a page. Disk requests are those of all three block devices.";
const LIMITS: &str = "The writer's zone has one CPU, without its storage nodes. The storage nodes, the other zones, the client and the \
    emulation share the other CPUs. **A row in which those are more than 80% busy measures this machine rather than the system.** \
    Borealis's daemons need a fixed amount of memory, which is a larger share of a zone here than of a real host. Apart from sustained writes, \
    the rounds are too short for stock's checkpoints and for Borealis's largest compactions.";
const MANY_CLIENTS: &str = "With 50 clients or more, `oltp_read_write` uses no prepared statements. Its clients log in before a warm-up \
    that grows with their number.";

pub fn paragraphs(sizes: &Sizes, systems: &mut [System]) -> Result<Vec<String>> {
    systems[0].limit_disks(true)?;
    let [one, many] = systems[0].zones()[0].disk.probe_reads()?;
    systems[0].limit_disks(false)?;
    let Sizes {
        memory,
        data_sets,
        round_trip,
        rounds,
        seconds,
        ..
    } = sizes;
    let (server, tls) = match systems[0].engine {
        Engine::Postgresql => (format!("PostgreSQL {}", postgresql_major()), "use TLS"),
        Engine::Mariadb => ("MariaDB with a binlog".to_owned(), "use no TLS"),
        Engine::Mysql => ("MySQL 8.4 with a binlog".to_owned(), "use no TLS"),
    };
    let zones = format!(
        "Each system runs {server} in three zones with a round trip of {round_trip} ms. Clients are in the writer's zone, and {tls}. \
         A zone has {memory} MiB of memory in a cgroup, including the kernel's caches, and one disk like Amazon EBS gp3: {} IOPS, \
         {} MiB/s and a latency of {:?}. The disk is ext4 on a loop device over FUSE. `dd` read {one:.0} blocks a second from it with \
         one request at a time, and {many:.0} with eight.",
        DISK_LIMIT.requests_a_second,
        DISK_LIMIT.bytes_a_second / f64::from(1 << 20),
        DISK_LIMIT.latency
    );
    let size = |data: &DataSet| format!("{} rows in {} MiB", data.rows_count, data.mebibytes);
    let data = format!(
        "The data is one table in sysbench's layout for each size: {}, with both indexes. It compresses to about half. \
         {AGING_PASSES_COUNT} passes have each updated a third of its pages, and then one row in {AGING_READS_DIVISOR} was read through \
         the secondary index. All keys are chosen uniformly, and the rows of an index range or a bitmap scan are on scattered pages. These queries have one client.",
        Vec::from_iter(data_sets.iter().map(size)).join(" and ")
    );
    let tpc = format!(
        "TPC-B has scale {PGBENCH_SCALE}. The workload derived from TPC-C has {WAREHOUSES_COUNT} warehouses of a tenth of the standard \
         size and no think time. Its consistency conditions are checked after each turn, and it is not comparable to published results. \
         The opt-in is that for provisional replies, and applies only to Borealis."
    );
    let turns = format!(
        "The systems take {rounds} turns each, in alternating order, and the other one is stopped meanwhile. A turn ends with stock's \
         checkpoint or Borealis's pending compactions, which are not measured. It begins with empty caches. After any cold workloads, the \
         indexes are prewarmed, and so is a table that fits into memory. Each workload runs for {seconds} s after a warm-up of {WARM_UP_SECONDS} s."
    );
    let cold = format!(
        "The cold workloads are PostgreSQL's vacuum of {VACUUMED_ROWS_COUNT} rows, each of which counts as an operation, and a scan of \
         {SCANNED_ROWS_COUNT} rows. The load inserts {LOADED_ROWS_COUNT} rows with their primary key."
    );
    let lag = format!(
        "Sustained writes run once, for {} s. The fixed rates use the smallest table, which is also prewarmed on the replicas, as it is for MySQL's writes. Replica lag is the time from the acknowledgment of a heartbeat \
         until a query on a replica returns it, so it includes one query. A heartbeat follows {HEARTBEAT_PERIOD:?} after the previous one, and \
         each of these workloads begins when the replica has caught up.",
        SUSTAINED_FACTOR * seconds
    );
    let mut all = vec![zones];
    all.extend(systems.iter().map(|system| system.servers.describe()));
    all.extend([data, turns]);
    all.extend(sizes.has_phase(Phase::Tpc).then_some(tpc));
    all.extend((sizes.has_phase(Phase::Cold) || sizes.workloads.contains(&Workload::Load)).then_some(cold));
    all.extend((sizes.has_phase(Phase::FixedRates) || sizes.has_phase(Phase::Sustained)).then_some(lag));
    all.extend(sizes.has_many_clients().then(|| MANY_CLIENTS.to_owned()));
    all.extend([COUNTS, LIMITS].map(str::to_owned));
    Ok(all)
}
