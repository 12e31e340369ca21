CREATE DATABASE workload;
USE workload;
SET cte_max_recursion_depth = 4000;
CREATE TABLE numbers (n INT PRIMARY KEY);
INSERT INTO numbers WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 3499) SELECT n FROM s;

-- Large values, partial updates of JSON, and a rebuild, which writes both without redo.
CREATE TABLE documents (n INT AUTO_INCREMENT PRIMARY KEY, body LONGBLOB, data JSON);
INSERT INTO documents (body, data)
    SELECT REPEAT(MD5(n), 1 + n * n * 20), JSON_OBJECT('a', REPEAT('x', 30000), 'b', 'short', 'c', REPEAT('y', 500)) FROM numbers WHERE n < 25;
UPDATE documents SET data = JSON_SET(data, '$.b', 'small');
UPDATE documents SET data = JSON_REPLACE(data, '$.c', REPEAT('z', 400)) WHERE n % 2 = 0;
BEGIN;
UPDATE documents SET data = JSON_REMOVE(data, '$.a'), body = REVERSE(body) WHERE n % 3 = 0;
ROLLBACK;
FLUSH TABLES documents FOR EXPORT;
UNLOCK TABLES;
ALTER TABLE documents FORCE, ALGORITHM = INPLACE;
UPDATE documents SET data = JSON_SET(data, '$.b', 'other');
DELETE FROM documents WHERE n % 4 = 0;

-- Full-text indexes.
CREATE TABLE articles (n INT PRIMARY KEY, title VARCHAR(100), body TEXT, FULLTEXT (body));
INSERT INTO articles SELECT n, CONCAT('title ', MD5(n % 50)), CONCAT_WS(' ', MD5(n), MD5(n % 10), 'common') FROM numbers WHERE n < 500;
ALTER TABLE articles ADD FULLTEXT (title), ALGORITHM = INPLACE;
UPDATE articles SET body = CONCAT(body, ' changed') WHERE n % 5 = 0;
SET GLOBAL innodb_optimize_fulltext_only = ON;
OPTIMIZE TABLE articles;
SET GLOBAL innodb_optimize_fulltext_only = OFF;

-- Indexes on virtual columns and on arrays. A change of case alone overwrites the row of a secondary index.
CREATE TABLE derived (
    n INT PRIMARY KEY, word CHAR(8) CHARACTER SET latin1, tags JSON, prefix CHAR(4) CHARACTER SET latin1 AS (LEFT(word, 4)) VIRTUAL,
    INDEX (word), INDEX (prefix), INDEX ((CAST(tags AS UNSIGNED ARRAY)))
);
INSERT INTO derived (n, word, tags) SELECT n, LEFT(MD5(n), 8), JSON_ARRAY(n, n % 7, n % 100) FROM numbers WHERE n < 600;
UPDATE derived SET word = UPPER(word);
UPDATE derived SET word = REVERSE(word), tags = JSON_ARRAY(n + 1, n % 7, n % 100) WHERE n % 2 = 0;

-- Spatial indexes, and deep trees that lose their first pages, with redundant rows.
CREATE TABLE places_redundant (n INT PRIMARY KEY, shape GEOMETRY NOT NULL SRID 0, SPATIAL INDEX (shape)) ROW_FORMAT = REDUNDANT;
INSERT INTO places_redundant SELECT n, POINT(CRC32(n) % 1000, CRC32(-n) % 1000) FROM numbers;
UPDATE places_redundant SET shape = LINESTRING(POINT(n, 0), POINT(n + 9, 2000)) WHERE n % 7 = 0;
DELETE FROM places_redundant WHERE n % 3 != 0;
CREATE TABLE deep_redundant (k VARCHAR(700) CHARACTER SET latin1 PRIMARY KEY) ROW_FORMAT = REDUNDANT COMMENT 'MERGE_THRESHOLD=1';
INSERT INTO deep_redundant SELECT RPAD(10000 + n, 700, 'k') FROM numbers WHERE n < 1500 ORDER BY n DESC;
DELETE FROM deep_redundant ORDER BY k LIMIT 1000;

-- Spatial indexes, and deep trees that lose their first pages, with dynamic rows.
CREATE TABLE places_dynamic (n INT PRIMARY KEY, shape GEOMETRY NOT NULL SRID 0, SPATIAL INDEX (shape)) ROW_FORMAT = DYNAMIC;
INSERT INTO places_dynamic SELECT n, POINT(CRC32(n) % 1000, CRC32(-n) % 1000) FROM numbers;
UPDATE places_dynamic SET shape = LINESTRING(POINT(n, 0), POINT(n + 9, 2000)) WHERE n % 7 = 0;
DELETE FROM places_dynamic WHERE n % 3 != 0;
CREATE TABLE deep_dynamic (k VARCHAR(700) CHARACTER SET latin1 PRIMARY KEY) ROW_FORMAT = DYNAMIC COMMENT 'MERGE_THRESHOLD=1';
INSERT INTO deep_dynamic SELECT RPAD(10000 + n, 700, 'k') FROM numbers WHERE n < 1500 ORDER BY n DESC;
DELETE FROM deep_dynamic ORDER BY k LIMIT 1000;

-- Partitions, shared tablespaces, a table without a key, XA, and the operations on files.
CREATE TABLE parts (n INT PRIMARY KEY, m INT) PARTITION BY HASH (n) PARTITIONS 3;
INSERT INTO parts SELECT n, n FROM numbers;
ALTER TABLE parts TRUNCATE PARTITION p1;
CREATE TABLESPACE shared ADD DATAFILE 'shared.ibd';
CREATE TABLE in_shared (n INT, m INT) TABLESPACE shared;
CREATE TABLE in_system (n INT, m INT) TABLESPACE innodb_system;
XA START 'x';
INSERT INTO in_shared SELECT n, n FROM numbers;
INSERT INTO in_system SELECT n, n FROM numbers;
XA END 'x';
XA PREPARE 'x';
XA COMMIT 'x';
ALTER TABLE in_shared ADD INDEX (m), ALGORITHM = INPLACE;
ALTER TABLE in_system ADD PRIMARY KEY (n), ALGORITHM = INPLACE;
RENAME TABLE parts TO renamed;
ALTER TABLE renamed ENGINE = InnoDB, ALGORITHM = COPY;
TRUNCATE TABLE renamed;
DROP TABLE in_shared;
