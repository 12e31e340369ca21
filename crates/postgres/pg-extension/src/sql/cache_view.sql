-- The page cache on the writer's host, for whoever wants to know whether it is large enough.
CREATE OR REPLACE VIEW pg_catalog.borealis_cache AS
  SELECT (c->>'cache_pages_max')::bigint * 8192 AS size_bytes, (c->>'cache_pages')::bigint * 8192 AS used_bytes,
    (c->>'cache_hits')::bigint AS hits, (c->>'cache_misses')::bigint AS misses,
    (c->>'cache_disk_pages_max')::bigint * 8192 AS disk_size_bytes, (c->>'cache_disk_pages')::bigint * 8192 AS disk_used_bytes,
    (c->>'cache_disk_hits')::bigint AS disk_hits
  FROM (SELECT pg_catalog.borealis_counters()::pg_catalog.json AS c) AS counters;
GRANT SELECT ON pg_catalog.borealis_cache TO PUBLIC;
