-- A note that every database has our view, our functions and their initial privileges, in a catalog that a process without a database can read. `initial_privileges.rs` looks
-- for this key; labels of this class belong to nothing that anybody else would look up, or dump.
INSERT INTO pg_catalog.pg_shseclabel (objoid, classoid, provider, label)
  SELECT 5, 'pg_catalog.pg_init_privs'::regclass, 'borealis', 'every database has our view, our functions and their initial privileges'
  WHERE NOT EXISTS (SELECT FROM pg_catalog.pg_shseclabel WHERE objoid = 5 AND classoid = 'pg_catalog.pg_init_privs'::regclass);
