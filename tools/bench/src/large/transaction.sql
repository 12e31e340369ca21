\set read random(1, :rows)
\set updated random(1, :rows)
-- A missing or wrong row is a division by zero.
SELECT 1 / count(*) FROM large WHERE id = :read AND payload = payload(id);
UPDATE large SET updates = updates + 1 WHERE id = :updated;
