//! The known bugs of MySQL 8.4.2 lose no data.

use anyhow::{Result, ensure};
use mysql::prelude::Queryable;

use crate::{checked, compression, connect, error_of, replace_writer, sql, up};

const NUMBERS: &str =
    "CREATE DATABASE d; USE d; SET cte_max_recursion_depth = 5000; CREATE TABLE numbers (n INT PRIMARY KEY)
    WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 5000) SELECT n FROM s";
const SMALLEST_BUFFER: &str = "SET innodb_ddl_buffer_size = 65536";
const REBUILDS_COUNT: usize = 6;

#[test]
fn known_bugs_and_compressed_tables_lose_no_data() -> Result<()> {
    let Some(cluster) = up("y-bugs", &[])? else {
        return Ok(());
    };
    sql(cluster.url(), NUMBERS)?;
    let url = &format!("{}d", cluster.url());
    a_rebuild_keeps_every_row_while_purge_runs(url)?;
    a_new_auto_increment_column_keeps_the_indexes_sound(url)?;
    a_spatial_index_follows_the_smallest_move(url)?;
    a_foreign_key_follows_a_renamed_column(url)?;
    a_cascade_copies_no_virtual_column(url)?;
    set_null_computes_the_virtual_columns_of_the_child(url)?;
    compression::compressed_tables_are_converted(url)?;
    let before = checked(url, "d")?;
    replace_writer(&cluster, &["kill", "writer"])?;
    assert_eq!(checked(url, "d")?, before);
    Ok(())
}

/// The scan releases its page at every sixth row that it copies. The row before is deleted, and the page stays released while the slow
/// column is computed. No statement can hold the scan there, so purge has several chances to arrive in time.
fn a_rebuild_keeps_every_row_while_purge_runs(url: &str) -> Result<()> {
    const TABLE: &str = "DROP TABLE IF EXISTS rebuilt; CREATE TABLE rebuilt (id INT PRIMARY KEY, pad VARBINARY(7000), n INT,
            slow BIGINT AS (CRC32(REPEAT(id, n))), KEY (slow), KEY (n), KEY (n, id));
        INSERT rebuilt (id, pad, n) SELECT n, REPEAT('x', IF(n % 7, 2500, 1)), IF(n % 7 = 1 AND n > 1, 1000000, 0) FROM numbers WHERE n <= 70";
    const SCANS: &str = "SELECT 1 FROM information_schema.processlist WHERE state = 'altering table'";
    let mut session = connect(url)?;
    for _ in 0..REBUILDS_COUNT {
        sql(url, TABLE)?;
        // This stops purge until the tables are unlocked.
        session.query_drop("FLUSH TABLES numbers FOR EXPORT")?;
        sql(url, "DELETE FROM rebuilt WHERE id % 7 = 0")?;
        std::thread::scope(|scope| {
            let rebuild = format!("{SMALLEST_BUFFER}; ALTER TABLE rebuilt FORCE, LOCK = NONE");
            let rebuild = scope.spawn(move || sql(url, &rebuild));
            while !rebuild.is_finished() && session.query_first::<u8, _>(SCANS)?.is_none() {
                std::thread::sleep(std::time::Duration::from_millis(5));
            }
            session.query_drop("UNLOCK TABLES")?;
            rebuild.join().expect("the session does not panic")
        })?;
        assert_eq!(sql(url, "SELECT COUNT(pad) FROM rebuilt")?, "60");
    }
    sql(url, "DROP TABLE rebuilt").map(drop)
}

fn a_new_auto_increment_column_keeps_the_indexes_sound(url: &str) -> Result<()> {
    const NEW_KEY: &str = "DROP PRIMARY KEY, ADD id INT NOT NULL AUTO_INCREMENT, ADD PRIMARY KEY";
    let tables = "CREATE TABLE descending (n INT PRIMARY KEY) SELECT n FROM numbers;
        CREATE TABLE places (n INT PRIMARY KEY, place POINT NOT NULL SRID 0, SPATIAL KEY (place))
        SELECT n, POINT(n, n) place FROM numbers WHERE n < 100";
    sql(url, tables)?;
    let error = error_of(sql(
        url,
        &format!("ALTER TABLE places {NEW_KEY} (id), ALGORITHM = INPLACE"),
    ));
    ensure!(error.contains("may corrupt an index"), "{error}");
    let changes = format!(
        "{SMALLEST_BUFFER}; ALTER TABLE descending {NEW_KEY} (id DESC); ALTER TABLE places {NEW_KEY} (id);
        DELETE FROM places WHERE n = 5; SELECT MAX(id), SUM(id = n) FROM descending"
    );
    assert_eq!(sql(url, &changes)?, "5000\t5000");
    checked(url, "d").map(drop)
}

fn a_spatial_index_follows_the_smallest_move(url: &str) -> Result<()> {
    const FOUND: &str =
        "SELECT COUNT(*) FROM moved FORCE INDEX (place) WHERE MBRWithin(place, LINESTRING(POINT(0, 0), POINT(2, 2)))";
    let table = "CREATE TABLE moved (id INT PRIMARY KEY, place POINT NOT NULL SRID 0, SPATIAL KEY (place));
        INSERT moved VALUES (1, POINT(1, 1))";
    sql(url, table)?;
    let mut earlier = connect(url)?;
    earlier.query_drop("START TRANSACTION WITH CONSISTENT SNAPSHOT")?;
    let update = "UPDATE moved SET place = POINT(1.0000000000000002, 1)";
    let changes = format!("BEGIN; {update}; ROLLBACK; {FOUND}; {update}; {FOUND}");
    assert_eq!(sql(url, &changes)?, "1\n1");
    assert_eq!(earlier.query_first(FOUND)?, Some(1));
    earlier.query_drop("COMMIT")?;
    assert_eq!(sql(url, &format!("DELETE FROM moved; {FOUND}"))?, "0");
    checked(url, "d").map(drop)
}

fn a_foreign_key_follows_a_renamed_column(url: &str) -> Result<()> {
    let tables = "CREATE TABLE parent (id INT PRIMARY KEY, a INT NOT NULL, b INT NOT NULL, UNIQUE (a, b));
        CREATE TABLE child (a INT, b INT, other INT, FOREIGN KEY (a, b) REFERENCES parent (a, b) ON DELETE CASCADE);
        INSERT parent VALUES (1, 1, 1); INSERT child VALUES (1, 1, 1);
        ALTER TABLE child RENAME COLUMN other TO renamed, ALGORITHM = INSTANT";
    sql(url, tables)?;
    let error = error_of(sql(url, "ALTER TABLE parent RENAME COLUMN b TO c, ALGORITHM = INSTANT"));
    ensure!(error.contains("may stop checking the foreign keys"), "{error}");
    let changes =
        "ALTER TABLE parent RENAME COLUMN b TO c, LOCK = NONE; DELETE FROM parent; SELECT COUNT(*) FROM child";
    assert_eq!(sql(url, changes)?, "0");
    Ok(())
}

/// The virtual column and the key are both the first of their kind.
fn a_cascade_copies_no_virtual_column(url: &str) -> Result<()> {
    let changes = "CREATE TABLE owner (id INT PRIMARY KEY, n INT, computed INT AS (n + 100), KEY (computed));
        CREATE TABLE owned (id INT PRIMARY KEY, owner INT, FOREIGN KEY (owner) REFERENCES owner (id) ON UPDATE CASCADE);
        INSERT owner (id, n) VALUES (1, 1); INSERT owned VALUES (1, 1); UPDATE owner SET id = 2, n = 2;
        SELECT owner FROM owned; SELECT id FROM owner WHERE computed = 102";
    assert_eq!(sql(url, changes)?, "2\n2");
    Ok(())
}

/// One column is computed from the key alone, and one also from another column.
fn set_null_computes_the_virtual_columns_of_the_child(url: &str) -> Result<()> {
    let changes = "CREATE TABLE teams (id INT PRIMARY KEY);
        CREATE TABLE members (id INT PRIMARY KEY, team INT, alone INT AS (IFNULL(team, 7)), mixed VARCHAR(9) AS (CONCAT_WS('-', team, id)),
            KEY (alone), KEY (mixed), FOREIGN KEY (team) REFERENCES teams (id) ON DELETE SET NULL ON UPDATE SET NULL);
        INSERT teams VALUES (1), (2), (3); INSERT members (id, team) VALUES (1, 1), (2, 1), (3, 2), (4, 3);
        DELETE FROM teams WHERE id = 1; UPDATE teams SET id = 9 WHERE id = 2;
        SELECT GROUP_CONCAT(alone ORDER BY id) FROM members FORCE INDEX (alone);
        SELECT GROUP_CONCAT(mixed ORDER BY id) FROM members FORCE INDEX (mixed); SELECT id FROM teams";
    assert_eq!(sql(url, changes)?, "7,7,7,3\n1,2,3,3-4\n3\n9");
    Ok(())
}
