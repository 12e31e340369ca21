//! Redo against InnoDB: each page that `mariadbd` writes is what the storage nodes must have made.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON};

use crate::{SMALLEST_POOL, sql};

/// Statements that make every kind of record.
pub const WORKLOAD: &str = include_str!("../workload.sql");

/// With these every page is compared, and the log wraps around every 4 MiB.
pub const SETTINGS: [&str; 5] = [
    "loose_borealis_compare_pages=ON",
    "innodb_log_file_size=4M",
    "innodb_log_buffer_size=2M",
    "innodb_undo_log_truncate=ON",
    SMALLEST_POOL,
];

/// Records of one kind.
#[derive(Clone, Copy, Default, Debug)]
pub struct Counts {
    /// All that were shipped.
    pub seen: u64,
    /// Those whose page was compared after them.
    pub compared: u64,
    /// Those of them whose page was not InnoDB's.
    pub different: u64,
}

/// Runs the workload on a cluster with [`SETTINGS`], and has an undo tablespace grow until InnoDB cuts it.
pub fn work(cluster: &Cluster) -> Result<()> {
    sql(cluster, WORKLOAD)?;
    let rewrite = "UPDATE rewritten SET body = REPEAT(CHAR(65 + ASCII(body) % 26), 4000);".repeat(6);
    sql(
        cluster,
        &format!(
            "USE workload; CREATE TABLE rewritten (n INT PRIMARY KEY, body VARCHAR(4000)) AS \
         SELECT seq AS n, REPEAT('a', 4000) AS body FROM seq_1_to_500; BEGIN; {rewrite} COMMIT"
        ),
    )?;
    // InnoDB looks at the sizes when it purges.
    let asked = "UPDATE workload.emptied SET n = n + 1; SHOW GLOBAL STATUS LIKE 'innodb_undo_truncations'";
    cluster
        .wait_for("undo to be cut", SOON, |cluster| {
            Ok(!sql(cluster, asked)?.ends_with("\t0"))
        })
        .map(drop)
}

/// Stops the cluster, so that InnoDB writes what is left, and insists that no page has differed. The counts of all reigns, by kind.
pub fn counts(cluster: &Cluster) -> Result<BTreeMap<String, Counts>> {
    cluster.borealis(&["down"])?;
    let (log, mut counts) = (cluster.log("instance-1")?, BTreeMap::<String, Counts>::new());
    let differences: Vec<&str> = log
        .lines()
        .filter(|line| line.contains("compare.differ"))
        .take(10)
        .collect();
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    for line in log.lines().filter(|line| line.contains("compare.count")) {
        let field = |name: &str| {
            line.split(' ')
                .find_map(|word| word.strip_prefix(name))
                .context(line.to_owned())
        };
        let of_kind = counts.entry(field("kind=")?.to_owned()).or_default();
        of_kind.seen += field("seen=")?.parse::<u64>()?;
        of_kind.compared += field("compared=")?.parse::<u64>()?;
        of_kind.different += field("different=")?.parse::<u64>()?;
    }
    Ok(counts)
}

/// The counts as a table.
pub fn table(counts: &BTreeMap<String, Counts>) -> String {
    let line = |(kind, of): (&String, &Counts)| {
        format!("{kind:<28} {:>10} {:>10} {:>10}\n", of.seen, of.compared, of.different)
    };
    let head = format!(
        "{:<28} {:>10} {:>10} {:>10}\n",
        "record", "seen", "compared", "different"
    );
    head + &counts.iter().map(line).collect::<String>()
}
