//! Lets the suites run on a server that is older than they are.
//!
//! Debian has the sources of only the latest minor release, whose suite provokes the crashes that this release has fixed.

use std::path::Path;

use anyhow::{Context, Result};

/// Sections that crash stock PostgreSQL 17.10: the test, the section's first words, and those that follow it, if any.
const CRASHING: [(&str, &str, Option<&str>); 7] = [
    (
        "aggregates",
        "-- single input sorted on two keys",
        Some("-- check node I/O via view creation"),
    ),
    (
        "create_index",
        "CREATE TABLE concur_reindex_ddl_tab",
        Some("-- Partitions"),
    ),
    ("foreign_key", "-- Re-entrant ON DELETE CASCADE", None),
    ("hash_part", "-- variadic null", Some("-- too many arguments")),
    ("portals_inflight", "-- Limit noise", None),
    ("rowtypes", "CREATE TABLE compositetable_type (", None),
    ("sqljson", "CREATE FUNCTION sqljson_mystr_in", Some("SELECT '' IS JSON")),
];

/// Isolation tests of races that such a server loses. It then prints OIDs, or keeps catalog rows that `pg_dump` rejects.
const RACING: [&str; 5] = [
    "ddl-dependency-locking",
    "drop-owned-grant",
    "pub-concurrent-drop",
    "tablespace-dependency-locking",
    "type-ddl-locking",
];

/// What the suite of 15 loses on 16: a directive that `pg_regress` rejects, and a query that prints an OID and a transaction ID, because a
/// table can no longer become a view.
const ONLY_FOR_15: [(&str, &str); 2] = [
    ("parallel_schedule", "ignore: random\n"),
    (
        "sql/rules.sql",
        "select reltoastrelid, relkind, relfrozenxid\n  from pg_class where oid = 'rules_fooview'::regclass;",
    ),
];

/// What the suite's library uses of recent minor releases, with substitutes.
const RECENT_MACROS: [(&str, &str); 2] = [
    ("HeapTupleHeaderIsVersionedDatum", "false"),
    ("HeapTupleHeaderClearDatum", ""),
];

/// Removes those sections and tests from the copies of the suites, if the server may be older than the source `tree`.
pub fn adapt(tree: &Path, regress: &Path, isolation: &Path) -> Result<()> {
    let server = version_in(&header("pg_config.h")?, "#define PACKAGE_VERSION \"")?;
    let suite = version_in(
        &std::fs::read_to_string(tree.join("configure.ac"))?,
        "AC_INIT([PostgreSQL], [",
    )?;
    // The minor versions of two major versions cannot be compared.
    if suite.first() != server.first() {
        for (file, text) in ONLY_FOR_15 {
            let file = regress.join(file);
            std::fs::write(&file, std::fs::read_to_string(&file)?.replace(text, ""))?;
        }
    } else if suite <= server {
        return Ok(());
    }
    let schedule = isolation.join("isolation_schedule");
    let mut lines = std::fs::read_to_string(&schedule)?;
    for test in RACING {
        lines = lines.replace(&format!("test: {test}\n"), "");
        println!("{test} is left out, because the server may be older than the suite");
    }
    std::fs::write(schedule, lines)?;
    for (test, first, following) in CRASHING {
        let file = regress.join(format!("sql/{test}.sql"));
        if file.exists()
            && let Some((before, rest)) = std::fs::read_to_string(&file)?.split_once(first)
        {
            let end = following.map_or(Some(rest.len()), |words| rest.find(words));
            let end = end.with_context(|| format!("{test} has changed: update {}", file!()))?;
            std::fs::write(&file, [before, &rest[end..]].concat())?;
            println!("a section of {test} is left out, because the server may be older than the suite");
        }
    }
    Ok(())
}

/// The compiler's arguments that define what the server's headers lack.
pub fn missing_macros() -> Result<Vec<String>> {
    let tuples = header("access/htup_details.h")?;
    let missing = RECENT_MACROS.iter().filter(|(name, _)| !tuples.contains(name));
    Ok(missing.map(|(name, body)| format!("-D{name}(tuple)={body}")).collect())
}

fn header(name: &str) -> Result<String> {
    let file = stock_postgresql::folder("--includedir-server").join(name);
    std::fs::read_to_string(&file).with_context(|| format!("read {}", file.display()))
}

/// The major and the minor version that follow `prefix`.
fn version_in(text: &str, prefix: &str) -> Result<Vec<u32>> {
    let (_, rest) = text.split_once(prefix).with_context(|| format!("find {prefix}"))?;
    let numbers = rest.split(|character: char| !character.is_ascii_digit());
    Ok(numbers.take(2).map_while(|number| number.parse().ok()).collect())
}
