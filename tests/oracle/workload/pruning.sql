-- The heap records that differ between releases: pruning, freezing, and the clearing of the visibility map.
CREATE TABLE indexed (id int PRIMARY KEY, n int, v text) WITH (fillfactor = 50, autovacuum_enabled = off);
CREATE TABLE bare (id int, n int, v text) WITH (fillfactor = 50, autovacuum_enabled = off);
INSERT INTO indexed SELECT i, nullif(i % 3, 0), repeat('v', 40) FROM generate_series(1, 400) i;
INSERT INTO bare SELECT * FROM indexed;
-- One pass redirects, removes and freezes rows, with several freeze plans. Without an index, dead line pointers become unused at once.
UPDATE indexed SET n = 1 WHERE id % 10 = 0; UPDATE indexed SET n = 2 WHERE id % 20 = 0; DELETE FROM indexed WHERE id % 7 = 0;
UPDATE bare SET n = 1 WHERE id % 10 = 0; UPDATE bare SET n = 2 WHERE id % 20 = 0; DELETE FROM bare WHERE id % 7 = 0;
CALL oracle.settle(); VACUUM (FREEZE, INDEX_CLEANUP on) indexed, bare;
-- Aborted rows conflict with no snapshot.
BEGIN; INSERT INTO bare SELECT * FROM indexed WHERE id < 30; ROLLBACK; VACUUM FREEZE bare;
-- Each kind of change meets a page that is all-frozen.
DELETE FROM indexed WHERE id = 1; UPDATE indexed SET n = 3 WHERE id = 101; UPDATE indexed SET id = -id WHERE id = 201;
SELECT id FROM indexed WHERE id = 302 FOR UPDATE;
ALTER TABLE indexed SET (fillfactor = 100);
CALL oracle.settle(); VACUUM FREEZE indexed; INSERT INTO indexed VALUES (1001, 0, 'inserted');
CALL oracle.settle(); VACUUM FREEZE indexed;
COPY indexed FROM stdin CSV;
1002,0,copied
1003,0,copied
\.
-- An update moves a row to another page. Both pages are all-visible, then only the old one, and then only the new one.
CREATE TABLE moving (id int, v text) WITH (autovacuum_enabled = off); ALTER TABLE moving ALTER v SET STORAGE PLAIN;
INSERT INTO moving SELECT i, repeat('m', 1000) FROM generate_series(1, 22) i;
CALL oracle.settle(); VACUUM FREEZE moving;
UPDATE moving SET v = repeat('n', 1500) WHERE id = 1; UPDATE moving SET v = repeat('n', 1500) WHERE id = 8;
CALL oracle.settle(); VACUUM FREEZE moving;
BEGIN; DELETE FROM moving WHERE id = 15; UPDATE moving SET v = repeat('n', 1500) WHERE id = 16; COMMIT;
-- The statistics of dropped objects precede other fields of a commit or an abort.
BEGIN; DROP TABLE bare; CREATE TABLE made (i int); PREPARE TRANSACTION 'pruning'; ROLLBACK PREPARED 'pruning';
BEGIN; DROP TABLE bare; CREATE TABLE made (i int); PREPARE TRANSACTION 'pruning'; COMMIT PREPARED 'pruning';
SELECT count(*), sum(id), sum(n) FROM indexed; SELECT count(*), sum(length(v)) FROM moving;
