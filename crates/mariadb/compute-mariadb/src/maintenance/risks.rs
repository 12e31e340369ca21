//! The tables that do not work well with several writers.

use std::io;
use std::path::Path;

use compute_innodb::maintenance::Session;

const LISTED_MAX: usize = 100;
const DATABASES: &str = "SELECT HEX(schema_name) FROM information_schema.schemata \
    WHERE schema_name NOT IN ('information_schema', 'mysql', 'performance_schema', 'sys')";
/// Each has a query for the names of such tables in the database `@db`.
const RISKS: [(&str, &str); 4] = [
    (
        "does not use InnoDB, so writes to it are refused",
        "SELECT table_name FROM information_schema.tables WHERE table_schema = @db AND engine <> 'InnoDB'",
    ),
    (
        "has no primary key, so its changes are slow to apply, and it is compared only while it is small",
        "SELECT table_name FROM information_schema.tables WHERE table_schema = @db AND engine = 'InnoDB' AND table_type <> 'SEQUENCE' \
         EXCEPT SELECT table_name FROM information_schema.statistics WHERE table_schema = @db AND index_name = 'PRIMARY'",
    ),
    (
        "has a long unique key, so its inserts are applied one at a time, and earlier versions may have lost conflicting commits",
        "SELECT table_name FROM information_schema.statistics WHERE table_schema = @db AND index_type = 'HASH' AND NOT non_unique \
         INTERSECT SELECT table_name FROM information_schema.tables WHERE table_schema = @db AND engine = 'InnoDB'",
    ),
    (
        "gets history rows from cascades or by transaction ID, each of which restarts the other writers",
        "SELECT table_name FROM information_schema.tables WHERE table_schema = @db AND table_type = 'SYSTEM VERSIONED' \
         INTERSECT SELECT table_name FROM information_schema.referential_constraints \
         WHERE constraint_schema = @db AND CONCAT(update_rule, delete_rule) RLIKE 'CASCADE|NULL' \
         UNION SELECT table_name FROM information_schema.columns \
         WHERE table_schema = @db AND generation_expression = 'ROW END' AND data_type = 'bigint'",
    ),
];

/// A sentence for each such table of the server in this folder, up to a hundred.
pub async fn tables_at_risk(folder: &Path) -> io::Result<Vec<String>> {
    let session = Session::of(folder);
    tokio::task::spawn_blocking(move || examine(&session)).await?
}

fn examine(session: &Session) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    for digits in session.run(&[DATABASES])? {
        for (risk, tables) in RISKS {
            let query = format!("SELECT CONCAT(@db, '.', table_name) FROM ({tables}) AS found ORDER BY 1");
            // Other maintenance requests wait for this one.
            let names = session.run(&[
                "SET max_statement_time = 2",
                &query.replace("@db", &format!("_utf8mb3 x'{digits}'")),
            ])?;
            found.extend(
                names
                    .iter()
                    .map(|name| format!("{} {risk}", name.replace(char::is_control, " "))),
            );
        }
    }
    found.truncate(LISTED_MAX);
    Ok(found)
}
