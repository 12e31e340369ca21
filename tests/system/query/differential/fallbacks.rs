//! Fixed queries for what only PostgreSQL can do: finish a handed-back page, collate, raise an error, and detect write skew.

use anyhow::{Result, ensure};
use harness::Session;
use tokio_postgres::error::{DbError, SqlState};

use super::servers::Servers;
use super::types::COLLATIONS;
use crate::query::answers::{Answer, Order, force, same_answer, same_rows, server_error};
use crate::query::pages::Pages;

const TABLE: &str = "CREATE TABLE edges AS SELECT id, word(id),
      CASE id WHEN 100 THEN repeat('ab', 2000) ELSE 'a' END AS compressed,
      CASE id WHEN 300 THEN incompressible() ELSE 'a' END AS external,
      CASE id WHEN 500 THEN 'NaN' ELSE id * 0.5 END AS amount
    FROM generate_series(1, 1000) id";

/// A query for each reason that depends on a page's values.
const HANDED_BACK: [(&str, &str); 7] = [
    ("function", "SELECT upper(word), count(*) FROM edges GROUP BY 1"),
    ("toast", "SELECT id FROM edges WHERE compressed LIKE '%b'"),
    ("toast", "SELECT count(*) FROM edges WHERE external LIKE '%b%'"),
    ("numeric", "SELECT id % 2, sum(amount) FROM edges GROUP BY 1"),
    ("arithmetic", "SELECT id FROM edges WHERE 100 / (id - 9) < 0 LIMIT 8"),
    (
        "memory",
        "SELECT id, md5(max(CASE WHEN id < 200 THEN repeat('a', 4000) END)) FROM edges GROUP BY 1",
    ),
    (
        "skipped",
        "SELECT count(*) FROM edges WHERE amount < (SELECT 'NaN'::numeric)",
    ),
];

const FAILING: [(SqlState, &str); 3] = [
    (
        SqlState::DIVISION_BY_ZERO,
        "SELECT id FROM edges WHERE 100 / (id - 900) = 1000",
    ),
    (
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
        "SELECT count(id * 2147484) FROM edges",
    ),
    (
        SqlState::DATETIME_FIELD_OVERFLOW,
        "SELECT min(date '5874896-01-01' + id) FROM edges",
    ),
];

pub fn check(servers: &Servers) -> Result<()> {
    let session = &servers.writer;
    session.sql(TABLE)?;
    for location in ["local", "storage"] {
        force(session, location)?;
        for (reason, query) in HANDED_BACK {
            same_rows(session, query, Order::Any)?;
            let pages = Pages::of(session, query)?;
            ensure!(pages.reasons.contains_key(reason), "{location}: {query}: {pages:?}");
        }
        for collation in COLLATIONS {
            let query = format!("SELECT sum(id) FROM edges WHERE word COLLATE {collation} < 'b'");
            same_rows(session, &query, Order::Exact)?;
        }
        for (expected, query) in FAILING {
            let answer = same_answer(session, query, Order::Exact)?;
            ensure!(
                matches!(&answer, Answer::Error(code, _) if *code == expected),
                "{query}: {answer:?}"
            );
        }
    }
    add_enum_values(servers)?;
    for query in ["SELECT count(*) FROM edges", "SELECT id FROM edges WHERE id < 0"] {
        // A write finds the predicate lock of an earlier scan, and a scan finds the row of an earlier write.
        write_skew(servers, query, true)?;
        write_skew(servers, query, false)?;
    }
    Ok(())
}

/// A prepared statement follows the values that are added to an enum or renamed, on the writer and on the reader.
fn add_enum_values(servers: &Servers) -> Result<()> {
    servers.admin.sql(
        "CREATE TYPE size AS ENUM ('small', 'large');
         CREATE TABLE sizes AS SELECT (enum_range(NULL::size))[n % 2 + 1] AS size FROM generate_series(1, 500) n",
    )?;
    servers.catch_up()?;
    let sessions = [&servers.writer, &servers.reader];
    for session in sessions {
        force(session, "storage")?;
        session.sql("PREPARE sizes AS SELECT size::text, size < 'large', count(*) FROM sizes GROUP BY 1, 2")?;
    }
    for (change, expected) in [
        ("ADD VALUE 'medium' BEFORE 'large'", "medium|t|1"),
        ("ADD VALUE 'huge'", "huge|f|1"),
        ("RENAME VALUE 'medium' TO 'regular'", "regular|t|2"),
    ] {
        let label = expected.split('|').next().unwrap_or_default();
        servers.admin.sql(&format!("ALTER TYPE size {change}"))?;
        servers.admin.sql(&format!("INSERT INTO sizes VALUES ('{label}')"))?;
        servers.catch_up()?;
        for session in sessions {
            let rows = session.rows("EXECUTE sizes", "")?;
            ensure!(rows.iter().any(|row| row == expected), "{change}: {rows:?}");
            same_rows(session, "EXECUTE sizes", Order::Any)?;
            ensure!(Pages::of(session, "EXECUTE sizes")?.aggregate_scans == 1);
        }
    }
    Ok(())
}

/// Two serializable transactions each insert a row that the other's query misses, so the second must not commit.
fn write_skew(servers: &Servers, query: &str, reads_first: bool) -> Result<()> {
    servers.admin.sql("VACUUM FREEZE edges")?;
    let sessions = [
        Session::open(servers.cluster.url())?,
        Session::open(servers.cluster.url())?,
    ];
    for session in &sessions {
        force(session, "storage")?;
        session.sql("BEGIN ISOLATION LEVEL SERIALIZABLE")?;
    }
    for is_read in [reads_first, !reads_first] {
        for session in &sessions {
            if is_read {
                let pages = Pages::of(session, query)?;
                ensure!(0 < pages.local && pages.in_storage == 0, "{query}: {pages:?}");
            } else {
                session.sql("INSERT INTO edges VALUES (-1)")?;
            }
        }
    }
    sessions[0].sql("COMMIT")?;
    let second = sessions[1].sql("COMMIT");
    let code = second.as_ref().err().and_then(server_error).map(DbError::code);
    ensure!(
        code == Some(&SqlState::T_R_SERIALIZATION_FAILURE),
        "write skew with {query}: {second:?}"
    );
    Ok(())
}
