-- Every kind of record that InnoDB logs, on tables that are larger than the smallest buffer pool.
CREATE DATABASE workload;
USE workload;
SET max_recursive_iterations = 100000;

DELIMITER //
-- Rows of many lengths come and go in no order, so that freed rows are used again and slots split and join.
CREATE PROCEDURE churn(name TEXT, format TEXT)
BEGIN
  EXECUTE IMMEDIATE CONCAT('CREATE TABLE ', name, ' (n INT PRIMARY KEY, k INT, short VARCHAR(40), wide VARCHAR(700), body LONGBLOB,
    KEY (k), KEY (short, k)) ROW_FORMAT = ', format);
  FOR round IN 1..3 DO
    EXECUTE IMMEDIATE CONCAT('REPLACE INTO ', name, ' SELECT CRC32(seq * ?) % 4000, IF(seq % 7, seq % 311, NULL),
      LEFT(MD5(seq), seq % 33), REPEAT(''w'', CRC32(seq) % 600), IF(seq % 400, NULL, REPEAT(MD5(seq), 3000)) FROM seq_1_to_1700') USING round;
    EXECUTE IMMEDIATE CONCAT('UPDATE ', name, ' SET wide = LEFT(wide, n % 300), k = k + 1 WHERE n % 5 = ?') USING round;
    EXECUTE IMMEDIATE CONCAT('DELETE FROM ', name, ' WHERE n % 4 = ? OR n BETWEEN ? * 1000 AND ? * 1000 + 300') USING round, round, round;
    START TRANSACTION;
    EXECUTE IMMEDIATE CONCAT('INSERT INTO ', name, ' (n, k, short) SELECT 20000 - seq, seq, seq FROM seq_1_to_700');
    ROLLBACK;
  END FOR;
  EXECUTE IMMEDIATE CONCAT('ALTER TABLE ', name, ' ADD COLUMN added INT DEFAULT 7, ALGORITHM = INSTANT');
  EXECUTE IMMEDIATE CONCAT('INSERT INTO ', name, ' (n, added) SELECT 30000 + seq, seq FROM seq_1_to_500');
  EXECUTE IMMEDIATE CONCAT('ALTER TABLE ', name, ' DROP KEY k, ADD KEY (wide(100)), LOCK = NONE');
END//
DELIMITER ;
CALL churn('dynamic_rows', 'DYNAMIC');
CALL churn('compact_rows', 'COMPACT');
CALL churn('redundant_rows', 'REDUNDANT');

CREATE TABLE texts (n INT PRIMARY KEY, body TEXT, FULLTEXT (body));
INSERT INTO texts SELECT seq, CONCAT('word', seq % 97, ' other', seq % 13, ' ', MD5(seq)) FROM seq_1_to_2000;
DELETE FROM texts WHERE n % 3 = 0;
ALTER TABLE texts FORCE;

CREATE TABLE places (n INT PRIMARY KEY, place GEOMETRY NOT NULL, SPATIAL KEY (place));
INSERT INTO places SELECT seq, POINT(CRC32(seq) % 1000, CRC32(seq + 1) % 1000) FROM seq_1_to_4000;
DELETE FROM places WHERE n % 3 = 0;
CREATE TABLE old_places (n INT PRIMARY KEY, place GEOMETRY NOT NULL, SPATIAL KEY (place)) ROW_FORMAT = REDUNDANT;
INSERT INTO old_places SELECT * FROM places;

CREATE TABLE parted (n INT AUTO_INCREMENT PRIMARY KEY, twice INT AS (2 * k) VIRTUAL, k INT, KEY (twice)) PARTITION BY HASH (n) PARTITIONS 3;
INSERT INTO parted (k) SELECT seq FROM seq_1_to_3000;
ALTER TABLE parted ADD PARTITION PARTITIONS 1;
-- The checksum of a table with a virtual column differs from one server to the next, also between stock ones.
ALTER TABLE parted DROP KEY twice;
ALTER TABLE parted DROP COLUMN twice;

CREATE TABLE rebuilt LIKE dynamic_rows;
INSERT INTO rebuilt SELECT * FROM dynamic_rows;
ALTER TABLE rebuilt DROP COLUMN k, DROP KEY short, ALGORITHM = INPLACE;
ALTER TABLE rebuilt MODIFY n BIGINT, ALGORITHM = COPY;
RENAME TABLE rebuilt TO renamed;
CREATE TABLE emptied AS SELECT n, wide FROM renamed;
TRUNCATE emptied;
INSERT INTO emptied VALUES (1, 'one');
CREATE TABLE dropped AS SELECT n FROM renamed;
DROP TABLE dropped;
CREATE SEQUENCE numbers;
DO NEXTVAL(numbers);

-- These have no redo: their files are kept as they are written.
CREATE TABLE of_myisam (n INT PRIMARY KEY, wide TEXT) ENGINE = MyISAM AS SELECT n, wide FROM renamed;
CREATE TABLE of_aria (n INT PRIMARY KEY, wide TEXT) ENGINE = Aria AS SELECT n, wide FROM renamed;
CREATE TABLE of_csv (n INT NOT NULL) ENGINE = CSV AS SELECT seq AS n FROM seq_1_to_100;
DELETE FROM of_myisam WHERE n % 2;
OPTIMIZE TABLE of_myisam;
UPDATE of_aria SET wide = 'changed' WHERE n % 2;
CREATE VIEW seen AS SELECT COUNT(*) AS count FROM renamed;
CREATE TRIGGER noted BEFORE INSERT ON emptied FOR EACH ROW SET NEW.wide = 'noted';
FLUSH TABLES;
