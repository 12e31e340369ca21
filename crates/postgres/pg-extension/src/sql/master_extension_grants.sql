-- The objects are recognized by their libraries, which only a superuser can name. An extension's owner can rename its schema and add
-- objects to it. Of `dblink`, only the wrapper is granted, because `dblink_connect_u` connects without a password.
DO $$
DECLARE
  object text;
BEGIN
  FOR object IN
    SELECT format('FUNCTION %s', oid::regprocedure) FROM pg_proc
    WHERE probin IN ('$libdir/amcheck', '$libdir/pg_stat_statements') AND NOT has_function_privilege('rds_superuser', oid, 'EXECUTE')
    UNION ALL
    SELECT format('FOREIGN DATA WRAPPER %I', fdwname) FROM pg_foreign_data_wrapper AS wrapper JOIN pg_proc ON pg_proc.oid = fdwvalidator
    WHERE probin IN ('$libdir/dblink', '$libdir/postgres_fdw') AND NOT has_foreign_data_wrapper_privilege('rds_superuser', wrapper.oid, 'USAGE')
  LOOP
    EXECUTE format('GRANT ALL ON %s TO rds_superuser WITH GRANT OPTION', object);
  END LOOP;
END $$
