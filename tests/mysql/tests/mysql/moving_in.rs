//! Dumps that `mysqldump` has written load unchanged.

use anyhow::{Result, ensure};
use harness::Cluster;

use crate::{checked, error_of, sql};

const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/mariadb/sql-dump/samples");
/// Each has a compressed table, and the assignments to `sql_log_bin` and `gtid_purged` that a dump of Aurora has, too.
const DUMPS: [(&str, &str, &str, &str); 2] = [
    (
        "mysql-5.7.sql",
        "legacy",
        "INSERT posts (title, posted) VALUES ('new', NOW()); CALL latest(); SELECT n FROM hits;
         SELECT title, meta->>'$.a' FROM posts WHERE MATCH (body) AGAINST ('hello')",
        "2\n00001\nGrüße\t1",
    ),
    (
        "mysql-8.sql",
        "shop",
        "SELECT city, hidden, COLLATION(name) FROM customers WHERE id = 1; SELECT HEX(content) FROM files",
        "Köln\t7\tutf8mb4_0900_ai_ci\n00275C0D0A1A3B",
    ),
];

pub(crate) fn import_dumps(cluster: &Cluster) -> Result<()> {
    let url = cluster.url();
    for (file, database, statements, rows) in DUMPS {
        let report = cluster.borealis(&["import", &format!("{SAMPLES}/{file}")])?;
        ensure!(
            report.contains("ROW_FORMAT=COMPRESSED") && report.contains("gtid_purged"),
            "{report}"
        );
        assert_eq!(sql(url, &format!("USE {database}; {statements}"))?, rows);
        checked(url, database)?;
    }
    let error = error_of(sql(url, "INSERT shop.customers (name, mail) VALUES ('d', 'x')"));
    ensure!(error.contains("has_at"), "{error}");
    Ok(())
}
