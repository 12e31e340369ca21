//! MariaDB's statements for the generator.

use super::Dialect;

pub(super) const DIALECT: Dialect = Dialect {
    schema: SCHEMA,
    dml: &DML,
    ddl: &DDL,
};

const SCHEMA: &str = "DROP DATABASE IF EXISTS d; CREATE DATABASE d; USE d; CREATE SEQUENCE s {|NOCACHE|CACHE 3|MAXVALUE 3 CYCLE|MAXVALUE 2};
    CREATE TABLE t ~; CREATE TABLE u ~ {|PARTITION BY HASH (id) PARTITIONS 2}; CREATE TABLE v ~ {|WITH SYSTEM VERSIONING};
    CREATE TABLE c (id INT PRIMARY KEY, p INT REFERENCES t (id) ON DELETE {CASCADE|SET NULL|RESTRICT} ON UPDATE CASCADE);
    CREATE TABLE log (n INT, x TEXT); CREATE TABLE serials (id SERIAL PRIMARY KEY, x TEXT);
    INSERT t (id, x, at) SELECT seq, $, NOW(6) FROM seq_1_to_9; INSERT c SELECT seq, seq FROM seq_1_to_6;
    CREATE FUNCTION f(k INT) RETURNS INT DETERMINISTIC BEGIN INSERT log VALUES (k, 'f')^ RETURN k^ END;
    USE d; BEGIN; SELECT COUNT(*) FROM t; SAVEPOINT p; DELETE FROM c; ROLLBACK TO p;
    REPLACE t (id, a) VALUES (9, 1), (8, 999); INSERT log VALUES (0, ''); COMMIT;
    BEGIN; SAVEPOINT p; DELETE FROM c; ROLLBACK TO p; DELETE FROM log; ROLLBACK TO p; INSERT log VALUES (0, $); COMMIT";
const DML: [&str; 22] = [
    "INSERT % (id, a) SELECT 1000 + seq, IF(seq < #00, 1, (SELECT 1 UNION SELECT seq)) FROM seq_1_to_2000",
    "BEGIN NOT ATOMIC DECLARE CONTINUE HANDLER FOR SQLEXCEPTION DO 0^ REPLACE % (id, a) VALUES (#, 1), (#, {1|999})^ INSERT log VALUES (#, $)^ END",
    "{INSERT % (id, a) VALUES (f(#), 1), (f(#), {1|999})|SET @n = f(#)}",
    "{BEGIN|DO 0}; {SELECT COUNT(*) FROM %|DO 0}; SAVEPOINT p; INSERT log VALUES (#, $); {ROLLBACK TO p|DO 0}",
    "{BEGIN|BEGIN|COMMIT; USE d}",
    "{INSERT|INSERT IGNORE|REPLACE} % (id, a, x) VALUES (#, #, $), (#, {#|#|#|#00}, $)",
    "INSERT % (id, x, at) VALUES (#, $, {NOW(6)|NULL|'2026-01-1 12:#'}) ON DUPLICATE KEY UPDATE a = a + 1",
    "{INSERT|INSERT IGNORE} % (id, a, x) SELECT id + #, a, x FROM % WHERE id < # ORDER BY id",
    "UPDATE {|IGNORE} % SET {a = a * #|x = $|id = id + #|at = NOW(6)} WHERE id {<|=|>} # ORDER BY id",
    "UPDATE t JOIN u USING (id) SET t.a = #, u.a = 1 WHERE id = #",
    "DELETE FROM % WHERE id {=|>} # ORDER BY id LIMIT 2",
    "{INSERT c VALUES (#, #)|DELETE FROM c WHERE id = #}",
    "{INSERT log VALUES (#, $), (1, 'a')|DELETE FROM log WHERE n < #}",
    "INSERT serials (x) VALUES ($), ($) RETURNING id",
    "{INSERT log VALUES (NEXTVAL(s), $)|SELECT NEXTVAL(s)|SELECT SETVAL(s, #)}",
    "SELECT COUNT(*), SUM(a) FROM %",
    "{BEGIN|COMMIT|ROLLBACK|SET autocommit = {0|1}}",
    "{SAVEPOINT p|ROLLBACK TO p}",
    "SET time_zone = {'+09:00'|'-03:30'|SYSTEM}",
    "SET sql_mode = {''|DEFAULT|'STRICT_ALL_TABLES'|'TIME_ROUND_FRACTIONAL'|'EMPTY_STRING_IS_NULL'}",
    "SET {lock_wait_timeout = 6#|lc_time_names = de_DE|auto_increment_increment = {1|3}}",
    "SET {foreign_key_checks|check_constraint_checks} = {0|1|1}",
];
const DDL: [&str; 11] = [
    "ALTER TABLE {t|u} ADD n# {INT DEFAULT -#|TEXT DEFAULT 'é'|DATETIME(6) NOT NULL DEFAULT NOW(6)|DATE DEFAULT CURDATE()|TIMESTAMP}",
    "ALTER TABLE {t|u} ADD g# VARCHAR(30) AS (a / 7) {STORED|VIRTUAL}",
    "ALTER TABLE % MODIFY {at DATETIME|at TIMESTAMP(3) NULL|at TIMESTAMP(6) NOT NULL|a INT NOT NULL|x VARCHAR(#)}",
    "ALTER TABLE % {ADD UNIQUE (x)|ADD INDEX (a)|DROP INDEX a|DROP n#|FORCE|CONVERT TO CHARACTER SET {latin1|utf8mb4}}",
    "ALTER TABLE v {ADD|DROP} SYSTEM VERSIONING",
    "CREATE TABLE copy# {LIKE %|AS SELECT id, x, at FROM %|(PRIMARY KEY (a)) SELECT a FROM %}",
    "{DROP TABLE {|IF EXISTS copy#,} copy#|RENAME TABLE copy# TO copy#}",
    "TRUNCATE {%|log}",
    "CREATE OR REPLACE TRIGGER g AFTER {INSERT|UPDATE} ON u FOR EACH ROW INSERT log VALUES (NEW.id, NEW.x)",
    "CREATE TEMPORARY TABLE own SELECT id, x FROM %; INSERT log SELECT * FROM own; TRUNCATE own; DROP TABLE own",
    "ALTER SEQUENCE s {RESTART #|INCREMENT BY 2}",
];

/// What a stock replica or a stock Galera node gets wrong. The rows of the table `random` are not compared with stock.
pub const HAZARDS: [&str; 21] = [
    "SET unique_checks = 0, foreign_key_checks = 0; BEGIN; INSERT e (id) VALUES (1), (2); INSERT e (id, a) VALUES (3, 1), {(3, 1)|(4, 999)};
        INSERT e (id) VALUES (5); COMMIT; SET unique_checks = 1",
    "SET innodb_ft_enable_stopword = OFF; CREATE FULLTEXT INDEX f ON h (x)",
    "CREATE TABLE random AS SELECT id FROM h; ALTER TABLE random ADD r TEXT DEFAULT {UUID()|(RAND())|SYSDATE(6)|(@@port)}",
    "CREATE OR REPLACE TABLE h (id INT PRIMARY KEY) SELECT 1 AS id UNION ALL SELECT 1",
    "CREATE TEMPORARY TABLE h (a INT); {RENAME TABLE h TO moved|CREATE TABLE moved LIKE h}",
    "CREATE TABLE k (id INT PRIMARY KEY, p INT REFERENCES h (id) ON DELETE CASCADE ON UPDATE CASCADE) WITH SYSTEM VERSIONING;
        INSERT k VALUES (1, 1), (2, 2); {BEGIN|DO 0}; {DELETE FROM h|UPDATE h SET id = 9} WHERE id = 1; COMMIT",
    "CREATE TABLE k (id INT PRIMARY KEY REFERENCES h (id) ON DELETE CASCADE); INSERT k VALUES (1);
        CREATE TRIGGER f AFTER INSERT ON e FOR EACH ROW SET STATEMENT foreign_key_checks = 0 FOR DELETE FROM h; INSERT e (id) VALUES (1)",
    "SET old_mode = ''; CREATE TABLE k (id INT PRIMARY KEY, x TEXT) CHARSET utf8 {|SELECT 0 AS id}; INSERT k VALUES (1, 'a😀b')",
    "SET {div_precision_increment = 12;|STATEMENT div_precision_increment = 12 FOR} ALTER TABLE h ADD r TEXT AS (a / 7) STORED",
    // The precision is that of the session that has opened the table, so it depends on the table cache.
    "ALTER TABLE h ADD r TEXT AS (a / 7) STORED, ADD w TEXT AS (REPEAT(x, a)), ADD KEY (w(30)), ADD UNIQUE (x) USING HASH;
        SET div_precision_increment = 12; INSERT h (id) VALUES (4); UPDATE h SET a = 5, x = CONCAT(x, #); DELETE FROM h WHERE id = 2;
        RENAME TABLE h TO random",
    "SET default_week_format = 3; ALTER TABLE h ADD w INT DEFAULT (WEEK('2026-01-01'))",
    "SET GLOBAL innodb_ft_enable_stopword = OFF; CREATE FULLTEXT INDEX f ON h (x); SET GLOBAL innodb_ft_enable_stopword = ON",
    "{ALTER TABLE log ADD id SERIAL|ALTER IGNORE TABLE h ADD UNIQUE (a)|ALTER TABLE h ENGINE = InnoDB|ALTER TABLE h ADD n INT DEFAULT NEXTVAL(s)}",
    "LOCK TABLES e WRITE; {DROP TABLE h|ALTER TABLE h DROP x|TRUNCATE h|CREATE TABLE k (n INT)}; UNLOCK TABLES",
    "SET unique_checks = 0, foreign_key_checks = 0; BEGIN; INSERT e (id) VALUES (1), (2);
        {SAVEPOINT b; INSERT e (id) VALUES (3); ROLLBACK TO b|SET unique_checks = 1; INSERT e (id) VALUES (3), (3)};
        INSERT e (id) VALUES (5); COMMIT; SET unique_checks = 1",
    "CREATE TABLE random (at TIMESTAMP NOT NULL); SET explicit_defaults_for_timestamp = 0; ALTER TABLE random ADD n INT",
    "CREATE TRIGGER f AFTER INSERT ON e FOR EACH ROW BEGIN SAVEPOINT i^ DELETE FROM h LIMIT 1^ {ROLLBACK TO i|DO 0}^ END;
        BEGIN; INSERT e (id) VALUES (1), (2), (1); COMMIT",
    "SET unique_checks = 0, foreign_key_checks = 0; {BEGIN; INSERT e (id) VALUES (1)|DO 0}; INSERT IGNORE e (id) VALUES (2), (3), (3);
        COMMIT; SET unique_checks = 1",
    "DROP TABLE h, missing",
    "SET @n = #; EXECUTE IMMEDIATE 'ALTER TABLE h ADD n INT DEFAULT ?' USING @n",
    "SET {system_versioning_alter_history = KEEP|alter_algorithm = INSTANT|innodb_strict_mode = 0}; ALTER TABLE v ADD k INT, FORCE",
];
