//! A reader shows the rows that a stock server would, and is repaired if it does not.

use anyhow::Result;
use mariadb_tests::Address;
use mariadb_tests::differential::{Dialect, Trial};

use crate::{server, stock, up};

const SCHEMA: &str = "DROP DATABASE IF EXISTS d; CREATE DATABASE d; USE d;
    CREATE TABLE seq (seq INT PRIMARY KEY) WITH RECURSIVE s (seq) AS (SELECT 1 UNION ALL SELECT seq + 1 FROM s WHERE seq < 900) TABLE s;
    CREATE TABLE t ~; CREATE TABLE u ~ {|PARTITION BY HASH (id) PARTITIONS 2}; CREATE TABLE v ~ {|ROW_FORMAT = REDUNDANT};
    CREATE TABLE c (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES t (id) ON DELETE {CASCADE|SET NULL|RESTRICT} ON UPDATE CASCADE);
    CREATE TABLE log (n INT, x TEXT); CREATE TABLE serials (id SERIAL PRIMARY KEY, x TEXT);
    CREATE TABLE j (id INT PRIMARY KEY, doc JSON, KEY ((CAST(doc->'§.tags' AS UNSIGNED ARRAY))));
    INSERT t (id, x, at) SELECT seq, $, NOW(6) FROM seq WHERE seq < 10; INSERT c SELECT seq, seq FROM seq WHERE seq < 7;
    INSERT j SELECT seq, JSON_OBJECT('a', REPEAT('z', 2000 * seq), 'tags', JSON_ARRAY(seq, #)) FROM seq WHERE seq < 13;
    CREATE FUNCTION f(k INT) RETURNS INT DETERMINISTIC BEGIN INSERT log VALUES (k, 'f')^ RETURN k^ END;
    CREATE PROCEDURE p(k INT) BEGIN DECLARE CONTINUE HANDLER FOR SQLEXCEPTION DO 0^ REPLACE u (id, a) VALUES (#, 1), (#, k)^ DO f(k)^ END;
    USE d; BEGIN; SELECT COUNT(*) FROM t; SAVEPOINT p; DELETE FROM c; ROLLBACK TO p;
    REPLACE t (id, a) VALUES (9, 1), (8, 999); INSERT log VALUES (0, ''); COMMIT";
const DML: [&str; 23] = [
    "INSERT % (id, a) SELECT 1000 + seq, IF(seq < #00, 1, (SELECT 1 UNION SELECT seq)) FROM seq",
    "CALL p({1|999})",
    "{INSERT % (id, a) VALUES (f(#), 1), (f(#), {1|999})|SET @n = f(#)}",
    "{BEGIN|DO 0}; {SELECT COUNT(*) FROM %|DO 0}; SAVEPOINT p; INSERT log VALUES (#, $); {ROLLBACK TO p|DO 0}",
    "{BEGIN|BEGIN|COMMIT; USE d}",
    "{INSERT|INSERT IGNORE|REPLACE} % (id, a, x) VALUES (#, #, $), (#, {#|#|#|#00}, $)",
    "INSERT % (id, x, at) VALUES (#, $, {NOW(6)|NULL|'2026-01-1 12:#'}) AS new ON DUPLICATE KEY UPDATE x = new.x",
    "{INSERT|INSERT IGNORE} % (id, a, x) SELECT id + #, a, x FROM % WHERE id < # ORDER BY id",
    "UPDATE {|IGNORE} % SET {a = a * #|x = $|id = id + #|at = NOW(6)} WHERE id {<|=|>} # ORDER BY id",
    "UPDATE t JOIN u USING (id) SET t.a = #, u.a = 1 WHERE id = #",
    "UPDATE j SET doc = {JSON_SET(doc, '§.a', $)|JSON_REMOVE(doc, '§.tags[0]')|JSON_ARRAY_APPEND(doc, '§.tags', #)} WHERE id {=|>} #",
    "DELETE FROM % WHERE id {=|>} # ORDER BY id LIMIT 2",
    "{INSERT c VALUES (#, #)|DELETE FROM c WHERE id = #}",
    "{INSERT log VALUES (#, $), (1, 'a')|DELETE FROM log WHERE n < #}",
    "INSERT serials (x) VALUES ($), ($); SELECT LAST_INSERT_ID()",
    "SELECT COUNT(*), SUM(a) FROM %",
    "{BEGIN|COMMIT|ROLLBACK|SET autocommit = {0|1}}",
    "{SAVEPOINT p|ROLLBACK TO p}",
    "COMMIT; XA START 'x'; INSERT log VALUES (#, $); XA END 'x'; {XA PREPARE 'x'; XA {COMMIT|ROLLBACK} 'x'|XA COMMIT 'x' ONE PHASE}",
    "SET time_zone = {'+09:00'|'-03:30'|SYSTEM}",
    "SET sql_mode = {''|DEFAULT|'STRICT_ALL_TABLES'|'TIME_TRUNCATE_FRACTIONAL'}",
    "SET {lock_wait_timeout = 6#|lc_time_names = de_DE|auto_increment_increment = {1|3}}",
    "SET foreign_key_checks = {0|1|1}",
];
const DDL: [&str; 10] = [
    "ALTER TABLE % ADD n# {INT DEFAULT -#|VARCHAR(9) DEFAULT 'é'|DATETIME(6) NOT NULL DEFAULT NOW(6)|TIMESTAMP} {|FIRST}",
    "ALTER TABLE {t|u} ADD g# VARCHAR(30) AS (a / 7) {STORED|VIRTUAL}",
    "ALTER TABLE % MODIFY {at DATETIME|at TIMESTAMP(3) NULL|at TIMESTAMP(6) NOT NULL|a INT NOT NULL|x VARCHAR(#)}",
    "ALTER TABLE % {ADD UNIQUE (x)|ADD INDEX (a)|DROP INDEX a|DROP n#|FORCE|CONVERT TO CHARACTER SET {latin1|utf8mb4}}",
    "ALTER TABLE % {ADD KEY ((a + id))|ALTER INDEX a INVISIBLE|ALTER x SET INVISIBLE}",
    "CREATE TABLE copy# {LIKE %|AS SELECT id, x, at FROM %|(PRIMARY KEY (a)) SELECT a FROM %}",
    "{DROP TABLE {|IF EXISTS copy#,} copy#|RENAME TABLE copy# TO copy#}",
    "TRUNCATE {%|log}",
    "CREATE TRIGGER g# AFTER {INSERT|UPDATE} ON u FOR EACH ROW INSERT log VALUES (NEW.id, NEW.x)",
    "CREATE TEMPORARY TABLE own SELECT id, x FROM %; INSERT log SELECT * FROM own; TRUNCATE own; DROP TABLE own",
];
/// What a stock replica might get wrong. The rows of the table `random` are not compared with stock.
const HAZARDS: [&str; 15] = [
    "SET sql_log_bin = 0; UPDATE h SET a = #; SET sql_log_bin = 1",
    "SET innodb_ft_enable_stopword = OFF; CREATE FULLTEXT INDEX f ON h (x)",
    "CREATE TABLE random AS SELECT id FROM h; ALTER TABLE random ADD r TEXT DEFAULT ({UUID()|RAND()|SYSDATE(6)})",
    "CREATE TEMPORARY TABLE h (a INT); CREATE TABLE moved LIKE h",
    "CREATE TABLE k (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES h (id) ON DELETE CASCADE); INSERT k VALUES (1);
        CREATE TRIGGER f AFTER INSERT ON e FOR EACH ROW BEGIN SET foreign_key_checks = 0^ DELETE FROM h^ END; INSERT e (id) VALUES (1)",
    "SET div_precision_increment = 12; ALTER TABLE h ADD r TEXT AS (a / 7) STORED",
    "ALTER TABLE h ADD r TEXT AS (a / 7) STORED, ADD w TEXT AS (REPEAT(x, a)), ADD KEY (w(30));
        SET div_precision_increment = 12; INSERT h (id) VALUES (4); UPDATE h SET a = 5, x = CONCAT(x, #); DELETE FROM h WHERE id = 2;
        RENAME TABLE h TO random",
    "SET default_week_format = 3; ALTER TABLE h ADD w INT AS (WEEK('2026-01-01')) STORED",
    "SET GLOBAL innodb_ft_enable_stopword = OFF; CREATE FULLTEXT INDEX f ON h (x); SET GLOBAL innodb_ft_enable_stopword = ON",
    "{ALTER TABLE log ADD id SERIAL|ALTER TABLE h ENGINE = InnoDB}",
    "SET sql_generate_invisible_primary_key = ON; CREATE TABLE k {(n INT)|AS SELECT a FROM h}; INSERT k VALUES (1), (1)",
    "CREATE TABLE random (at TIMESTAMP NOT NULL); SET explicit_defaults_for_timestamp = 0; ALTER TABLE random ADD other TIMESTAMP",
    "CREATE TRIGGER f AFTER INSERT ON e FOR EACH ROW BEGIN SAVEPOINT i^ DELETE FROM h LIMIT 1^ {ROLLBACK TO i|DO 0}^ END;
        BEGIN; INSERT e (id) VALUES (1), (2), (1); COMMIT",
    "CREATE TABLE k (id INT PRIMARY KEY) SELECT f(1) AS id FROM h",
    "SET default_collation_for_utf8mb4 = utf8mb4_general_ci; CREATE TABLE k (x TEXT) CHARSET utf8mb4; DROP TABLE h, missing",
];

#[test]
fn a_reader_shows_the_rows_of_stock() -> Result<()> {
    let settings = [("innodb_buffer_pool_size", "32M")];
    let (Some(server), Some(cluster)) = (server(), up("y-same", &settings)?) else {
        return Ok(());
    };
    // With this setting, the server marks the memory of its buffer pool.
    std::fs::write(cluster.directory().join("mysql.cnf"), "core_file")?;
    cluster.borealis(&["reader", "add"])?;
    let (_stock, url) = stock(&server, "--innodb-flush-log-at-trx-commit=0 --sync-binlog=0")?;
    let trial = Trial::with_reader(
        cluster,
        Address::of(&url)?,
        Dialect {
            schema: SCHEMA,
            dml: &DML,
            ddl: &DDL,
        },
    );
    trial.run_rounds(&HAZARDS, 1)?;
    trial.alter_row_until_repaired("reader-1")
}
