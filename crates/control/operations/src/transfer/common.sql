-- What both an import and an export report about a database. Each row begins with its kind.
SELECT format('unlogged %I.%s', current_database(), oid::regclass) FROM pg_class WHERE relpersistence = 'u' AND relkind IN ('r', 'S')
UNION ALL
SELECT format('prepared %L in %I', gid, database) FROM pg_prepared_xacts WHERE database = current_database()
UNION ALL
SELECT format('subscription %I.%I', datname, subname) FROM pg_subscription JOIN pg_database ON pg_database.oid = subdbid
WHERE subenabled AND datname = current_database()
UNION ALL
SELECT format('%s %s of %s', kind, option_name, owner) FROM (
    SELECT concat_ws(' in ', coalesce('role ' || nullif(setrole, 0)::regrole, 'all roles'), quote_ident(datname)), setconfig
    FROM pg_db_role_setting LEFT JOIN pg_database ON oid = setdatabase
    UNION ALL
    SELECT format('function %s in %I', oid::regprocedure, current_database()), proconfig FROM pg_proc
    WHERE pronamespace <> 'pg_catalog'::regnamespace
) AS defaults (owner, settings), pg_options_to_table(settings), LATERAL (VALUES
    ('own-setting', option_name ~ '^(borealis\.|aurora_parallel_query$|apg_enable_function_migration$)'),
    ('asynchronous', option_name = 'synchronous_commit' AND lower(option_value) IN ('off', 'false', 'no', '0')),
    ('library-path', option_name = 'dynamic_library_path')
) AS kinds (kind, applies) WHERE applies
