//! The options for compression are dropped with a warning.

use anyhow::{Result, ensure};

use crate::{error_of, sql};

/// Each statement has this many options that are dropped.
const STATEMENTS: [(&str, usize); 9] = [
    (
        "CREATE TABLE plain (n INT) ROW_FORMAT = COMPRESSED KEY_BLOCK_SIZE = 16",
        2,
    ),
    ("CREATE TABLE selected COMPRESSION = 'zlib' SELECT 1 n", 1),
    ("CREATE TEMPORARY TABLE own (n INT) ROW_FORMAT = COMPRESSED", 1),
    (
        "CREATE TABLE parts (n INT) KEY_BLOCK_SIZE = 4 PARTITION BY HASH (n) PARTITIONS 2",
        1,
    ),
    ("ALTER TABLE plain ROW_FORMAT = COMPRESSED", 1),
    ("ALTER TABLE plain KEY_BLOCK_SIZE = 8, ALGORITHM = COPY", 1),
    ("ALTER TABLE plain COMPRESSION = 'LZ4'", 1),
    ("ALTER TABLE parts COMPRESSION = 'zlib', ROW_FORMAT = COMPRESSED", 2),
    ("CREATE TABLE copied LIKE plain", 0),
];

/// The `url` names the database.
pub(crate) fn compressed_tables_are_converted(url: &str) -> Result<()> {
    for (statement, count) in STATEMENTS {
        let warnings = sql(url, &format!("{statement}; SHOW WARNINGS"))?;
        let found = warnings.matches("Warning\t1478\tBorealis").count();
        ensure!(
            found == count && warnings.lines().count() == count,
            "{statement}: {warnings}"
        );
    }
    for table in ["plain", "selected", "parts", "copied"] {
        let definition = sql(url, &format!("SHOW CREATE TABLE {table}"))?;
        ensure!(
            !definition.contains("COMPRESS") && !definition.contains("KEY_BLOCK_SIZE"),
            "{definition}"
        );
    }
    let error = error_of(sql(url, "CREATE TABLE unknown (n INT) COMPRESSION = 'zip'"));
    ensure!(error.contains("1031"), "{error}");

    // Other engines keep their options. That also gives an InnoDB table with `COMPRESSION`, as Borealis 0.2.0 could store it.
    let other =
        "CREATE TABLE kept (n INT) ENGINE = MyISAM KEY_BLOCK_SIZE = 1024 COMPRESSION = 'zlib'; SHOW CREATE TABLE kept";
    ensure!(sql(url, other)?.contains("KEY_BLOCK_SIZE=1024"));
    let definition = sql(url, "ALTER TABLE kept ENGINE = InnoDB; SHOW CREATE TABLE kept")?;
    ensure!(definition.contains("COMPRESSION='zlib'"), "{definition}");
    let uses = "TRUNCATE kept; INSERT kept VALUES (1), (2); ALTER TABLE kept FORCE; CREATE TABLE twin LIKE kept;
        ALTER TABLE kept PARTITION BY HASH (n) PARTITIONS 2; ALTER TABLE kept ADD PARTITION PARTITIONS 1;
        ALTER TABLE kept TRUNCATE PARTITION p1; SELECT n FROM kept";
    assert_eq!(sql(url, uses)?, "2");
    Ok(())
}
