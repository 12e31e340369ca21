-- Rows with values outside their page, an instantly added column, a secondary index, a table of another storage engine and an account.
CREATE DATABASE IF NOT EXISTS app;
USE app;
CREATE TABLE items (id int PRIMARY KEY AUTO_INCREMENT, label varchar(40) NOT NULL, body mediumtext, KEY items_label (label));
INSERT INTO items (label, body)
    WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 1000)
    SELECT concat('item ', n), repeat('ünï', if(n % 250 = 0, 5000, 1)) FROM numbers;
ALTER TABLE items ADD added int DEFAULT 5, ALGORITHM = INSTANT;
UPDATE items SET body = 'changed', added = 6 WHERE id % 11 = 0;
DELETE FROM items WHERE id % 13 = 0;
CREATE TABLE outside_innodb (id int PRIMARY KEY) ENGINE = MyISAM;
INSERT INTO outside_innodb VALUES (1), (2), (3);
CREATE USER reporter;
