//! The files that an export writes.

use anyhow::{Context, Result};
use test_support::scaled;

use super::site::{CSV, Site, export, import};

pub fn every_format_and_key_survives_a_round_trip(site: &Site) -> Result<()> {
    let rows = "VALUES (1, E'a,\"b\"\\r\\n\\t🌍'), (2, NULL), (3, ''), (4, '\\.'), (5, repeat('long', 50000))";
    for (options, name) in [
        ("format text", "a b+c&d=e?f#g"),
        ("format csv, header", "%2e%2e/Zoë's (1)~*"),
        ("format binary", "..a;b"),
    ] {
        assert!(
            site.sql(&export(&format!("{rows};\n"), options, name))?
                .starts_with("5|1|")
        );
        site.sql(&import("t", "", &format!("({options})"), name))?;
        assert_eq!(site.sql(&format!("{rows} EXCEPT TABLE t; DELETE FROM t"))?, "");
    }
    let call = "SELECT rows_uploaded, files_uploaded, bytes_uploaded FROM aws_s3.query_export_to_s3(
        query => 'SELECT 1, 2 -- both', s3_info => '(backups,sql/small,)', options => 'delimiter $$:$$', kms_key => NULL)";
    assert_eq!(site.sql(call)?, "1|1|4");
    assert_eq!(site.get("small")?.as_deref(), Some("1:2\n"));
    // Neither test server has a key service.
    site.refuses(
        "SELECT aws_s3.query_export_to_s3('SELECT 1', 'backups', 'sql/kms', kms_key => 'unknown')",
        "encryption",
    )?;
    assert_eq!(site.get("kms")?, None);
    site.sql(&export(
        "SELECT aws_s3.query_export_to_s3('TABLE t', 'backups', 'sql/small')",
        "",
        "outer",
    ))?;
    assert_eq!(site.get("small")?.as_deref(), Some(""));
    assert_eq!(site.get("outer")?.as_deref(), Some("(0,1,0)\n"));
    let after_error = format!(
        "DO $body$ BEGIN PERFORM FROM ({}) e; EXCEPTION WHEN division_by_zero THEN END $body$",
        export("SELECT 1 / 0", "", "no")
    );
    assert_eq!(
        site.cluster.sql(&format!("{after_error}; COPY (SELECT 7) TO STDOUT"))?,
        "7"
    );
    Ok(())
}

/// Each file but the last has two parts.
pub fn files_end_between_rows(site: &Site) -> Result<()> {
    let (files_count, rows_per_file) = (scaled(2, 12), 95);
    let rows_count = (files_count - 1) * rows_per_file + 1;
    let query = format!("SELECT 1000 + n, repeat('x', 99994) FROM generate_series(1, {rows_count}) n");
    let counts = site.sql(&format!(
        "SET LOCAL borealis.s3_export_file_size = '9MB'; {}",
        export(&query, "format csv", "large")
    ))?;
    assert_eq!(counts, format!("{rows_count}|{files_count}|{rows_count}00000"));
    let names = (2..=files_count).map(|number| format!("large_part{number}"));
    for name in names.chain(["large".to_owned()]) {
        site.sql(&import("t", "", CSV, &name))?;
    }
    assert_eq!(
        site.sql(&format!(
            "SELECT count(*) FROM ({query} EXCEPT TABLE t) missing; DELETE FROM t"
        ))?,
        "0"
    );
    Ok(())
}

pub fn a_reader_exports(site: &Site) -> Result<()> {
    site.sql("INSERT INTO t VALUES (1, 'a')")?;
    let reader = site
        .cluster
        .caught_up(site.cluster.readers()?.first().context("a reader")?)?;
    assert_eq!(reader.sql(&export("TABLE t", "delimiter '|'", "from-reader"))?, "1|1|4");
    assert!(reader.refusal(&import("t", "", CSV, "two"))?.contains("read-only"));
    assert_eq!(site.get("from-reader")?, Some(site.take_rows()? + "\n"));
    Ok(())
}
