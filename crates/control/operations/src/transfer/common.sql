-- What both an import and an export report about a database. Each row begins with its kind.
SELECT format('unlogged %I.%s', current_database(), oid::regclass) FROM pg_class WHERE relpersistence = 'u' AND relkind IN ('r', 'S')
UNION ALL
SELECT format('prepared %L in %I', gid, database) FROM pg_prepared_xacts WHERE database = current_database()
UNION ALL
SELECT format('subscription %I.%I', datname, subname) FROM pg_subscription JOIN pg_database ON pg_database.oid = subdbid
WHERE subenabled AND datname = current_database()
