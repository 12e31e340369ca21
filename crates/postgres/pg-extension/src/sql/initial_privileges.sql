-- `pg_dump` writes down every privilege that is not an initial one, also of functions that other servers lack. So what ours begin with
-- is recorded as `initdb` records it. Plain changes of catalogs, since statements that define something set off the event triggers of users.
INSERT INTO pg_catalog.pg_init_privs (objoid, classoid, objsubid, privtype, initprivs)
  SELECT oid, tableoid, 0, 'i', proacl FROM pg_catalog.pg_proc
  WHERE pronamespace = 'pg_catalog'::regnamespace AND proname ~ '^(borealis|aurora)_' AND proacl IS NOT NULL
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_init_privs WHERE objoid = pg_proc.oid AND classoid = pg_proc.tableoid);
INSERT INTO pg_catalog.pg_init_privs (objoid, classoid, objsubid, privtype, initprivs)
  SELECT oid, tableoid, 0, 'i', relacl FROM pg_catalog.pg_class
  WHERE oid = to_regclass('pg_catalog.borealis_cache') AND relacl IS NOT NULL
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_init_privs WHERE objoid = pg_class.oid AND classoid = pg_class.tableoid);
