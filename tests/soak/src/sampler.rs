//! What is sampled, and the reasons for which some of it may grow.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use harness::hosts::Host;

use crate::database::Database;
use crate::disks::Space;
use crate::journal::Journal;
use crate::meter::Meter;
use crate::processes::{self, Group, INSTANCE, STORAGE};
use crate::series::{Allowance, MIB, Metric, Samples, Series};
use crate::site::Site;
use crate::worker::Worker;

/// The folder of a host's directory that starts afresh with its instance.
pub const INSTANCES_FOLDER: &str = "instances";

const PERIOD: Duration = Duration::from_secs(15);
const QUERY_LIMIT: Duration = Duration::from_secs(10);
const SIZES: &str = "SELECT pg_database_size(current_database()), pg_current_wal_lsn() - '0/0'";

// The limits are those of docs/reference/limits.md, less the program's own code, which is not private memory.
const STORAGE_MEMORY: Allowance = Allowance::UpTo {
    mib: 224,
    reason: "memtables and caches fill up to `memory_bytes`",
};
const INSTANCE_MEMORY: Allowance = Allowance::UpTo {
    mib: 384,
    reason: "its buffers for WAL fill up to their limits",
};
const SHARED_MEMORY: Allowance = Allowance::Unlimited {
    reason: "shared buffers and the page cache have fixed sizes, and are filled on demand",
};
const SUM: Allowance = Allowance::Unlimited {
    reason: "it is the sum of parts that are judged separately",
};
const COUNTER: Allowance = Allowance::Unlimited {
    reason: "it is a counter",
};

/// The folders of a host's directory that are judged separately.
const FOLDERS: [(&str, Allowance); 7] = [
    ("storage", Allowance::None),
    (INSTANCES_FOLDER, Allowance::None),
    ("etcd", Allowance::None),
    (
        "log",
        Allowance::PerHour {
            mib: 32,
            reason: "each daemon keeps 80 MiB of logs",
        },
    ),
    (
        "audit",
        Allowance::PerHour {
            mib: 32,
            reason: "the audit log is kept up to 1 GiB",
        },
    ),
    (
        "metrics",
        Allowance::PerHour {
            mib: 32,
            reason: "metrics are kept for 15 days",
        },
    ),
    (
        "insights",
        Allowance::PerHour {
            mib: 32,
            reason: "the load history is kept for 93 days",
        },
    ),
];

type Values = Vec<(Series, f64)>;

/// Samples all hosts, the bucket, the database and the workloads until it is stopped.
pub fn start(site: &Site, meters: &[Meter], journal: &Journal, samples: &Samples) -> Result<Worker> {
    let named = |host: Host| Ok((host.name()?, host));
    let hosts: Vec<_> = site.network.hosts().into_iter().map(named).collect::<Result<_>>()?;
    let (bucket, database) = (site.bucket.objects_folder(), site.writer.clone());
    let (meters, journal, samples) = (meters.to_vec(), journal.clone(), samples.clone());
    Ok(Worker::spawn("the sampler", PERIOD, move || {
        let (time, mut values) = (journal.now(), Values::from_iter(meters.iter().flat_map(of_workload)));
        for (name, host) in &hosts {
            let (before, daemons) = (host.proc_folder(), of_daemons(name, host));
            // Whatever was read from a host that has died meanwhile is incomplete, and may be an error.
            if host.proc_folder() == before {
                values.extend(daemons.with_context(|| format!("the daemons of {name}"))?);
            }
            values.extend(of_disk(name, host)?);
        }
        values.push(of_bucket(&bucket)?);
        // The database does not answer during some faults.
        match of_database(&database) {
            Ok(sizes) => values.extend(sizes),
            Err(error) => journal.client_error("sampler", &error)?,
        }
        samples.add(time, values)
    }))
}

fn of_workload(meter: &Meter) -> Values {
    let series = |metric| Series::new(metric, "clients", meter.name);
    let mut values = vec![(series(Metric::Errors).allowing(COUNTER), meter.errors_count() as f64)];
    values.extend(
        meter
            .take_p99()
            .map(|p99| (series(Metric::P99), p99.as_secs_f64() * 1000.0)),
    );
    values
}

fn of_daemons(place: &str, host: &Host) -> Result<Values> {
    let mut values = Values::new();
    for daemon in processes::daemons(host)? {
        let allowance = match daemon.kind.as_str() {
            STORAGE => STORAGE_MEMORY,
            INSTANCE => INSTANCE_MEMORY,
            _ => Allowance::None,
        };
        values.extend(of_group(place, &daemon.name, &daemon.own, allowance)?);
        if let Some(server) = &daemon.server {
            values.extend(of_group(
                place,
                &format!("{} server", daemon.name),
                server,
                Allowance::None,
            )?);
        }
    }
    Ok(values)
}

fn of_group(place: &str, subject: &str, group: &Group, memory_allowance: Allowance) -> Result<Values> {
    let Some(usage) = group.usage()? else {
        return Ok(Values::new());
    };
    let series = |metric| Series {
        start_ticks: Some(group.start_ticks),
        ..Series::new(metric, place, subject)
    };
    let mut values = vec![
        (
            series(Metric::Memory).allowing(memory_allowance),
            usage.private_bytes as f64 / MIB,
        ),
        (series(Metric::Descriptors), usage.descriptors_count as f64),
    ];
    if 0 < usage.shared_bytes {
        values.push((
            series(Metric::SharedMemory).allowing(SHARED_MEMORY),
            usage.shared_bytes as f64 / MIB,
        ));
    }
    Ok(values)
}

fn of_disk(place: &str, host: &Host) -> Result<Values> {
    let (mut space, mut values) = (Space::default(), Values::new());
    let series = |subject| Series::new(Metric::Disk, place, subject);
    for (folder, allowance) in FOLDERS {
        let bytes = space.measure(&host.directory().join(folder))?;
        values.push((series(folder).allowing(allowance), bytes as f64 / MIB));
    }
    values.push((series("other"), space.measure(&host.directory())? as f64 / MIB));
    values.push((series("total").allowing(SUM), values.iter().map(|(_, mib)| mib).sum()));
    Ok(values)
}

fn of_bucket(folder: &Path) -> Result<(Series, f64)> {
    let bytes = Space::default().measure(folder)?;
    Ok((Series::new(Metric::Disk, "cluster", "bucket"), bytes as f64 / MIB))
}

fn of_database(database: &Database) -> Result<Values> {
    let row = database.sql_within(SIZES, QUERY_LIMIT)?;
    let (size, wal) = row.split_once('|').with_context(|| format!("no sizes in {row:?}"))?;
    Ok(vec![
        (
            Series::new(Metric::Disk, "cluster", "database"),
            size.parse::<f64>()? / MIB,
        ),
        (
            Series::new(Metric::Wal, "cluster", "WAL").allowing(COUNTER),
            wal.parse::<f64>()? / MIB,
        ),
    ])
}
