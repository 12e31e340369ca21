-- What an imported database needs of this host. Each row begins with its kind. `:preloaded` lists the libraries that the settings load.
WITH collations AS (
    SELECT * FROM pg_collation WHERE collprovider <> 'd' AND oid IN (
        SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass UNION SELECT unnest(indcollation) FROM pg_index)
), versions (name, recorded, actual) AS (
    SELECT 'the default', datcollversion, pg_database_collation_actual_version(oid) FROM pg_database WHERE datname = current_database()
    UNION ALL
    SELECT quote_ident(collname), collversion, pg_collation_actual_version(oid) FROM collations
), libraries (library) AS (
    SELECT probin FROM pg_proc WHERE prolang = (SELECT oid FROM pg_language WHERE lanname = 'c')
    UNION
    SELECT btrim(item, ' "') FROM string_to_table(:preloaded, ',') AS item
    UNION
    SELECT btrim(item, ' "') FROM pg_db_role_setting, pg_options_to_table(setconfig), string_to_table(option_value, ',') AS item
    WHERE option_name = 'session_preload_libraries'
)
SELECT format('file %s %I.%s', path, current_database(), oid::regclass) FROM pg_class, pg_relation_filepath(oid) AS path
WHERE relpersistence <> 't' AND path IS NOT NULL
UNION ALL
SELECT format('%s %I %s in %I', CASE WHEN name IS NULL THEN 'extension' ELSE 'version' END, extname, extversion, current_database())
FROM pg_extension LEFT JOIN pg_available_extensions ON name = extname
WHERE extversion IS DISTINCT FROM default_version AND extname NOT IN ('aws_commons', 'aws_lambda', 'aws_ml', 'aws_s3')
UNION ALL
SELECT format('library %s', library) FROM libraries, pg_config,
    replace(CASE WHEN library LIKE '%/%' THEN library ELSE '$libdir/' || library END, '$libdir', setting) AS path
WHERE name = 'PKGLIBDIR' AND library NOT IN ('', 'borealis')
    AND (pg_stat_file(path, true)).size IS NULL AND (pg_stat_file(path || '.so', true)).size IS NULL
UNION ALL
SELECT format('collation %s in %I (%s, but %s here)', name, current_database(), recorded, coalesce(actual, 'none'))
FROM versions WHERE recorded IS NOT NULL AND recorded IS DISTINCT FROM actual
UNION ALL
-- A comparison fails if the host lacks the locale.
SELECT format('statement SELECT ''a'' < ''b'' COLLATE %s.%I', collnamespace::regnamespace, collname) FROM collations
