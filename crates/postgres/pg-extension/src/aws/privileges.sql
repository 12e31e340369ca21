-- This ends the script of each extension that calls a service. As in Aurora, rds_superuser owns its schemas and functions.
DO $$
DECLARE
  master name := (SELECT rolname FROM pg_roles WHERE oid = @rds_superuser@);
  namespace regnamespace;
  routine regprocedure;
BEGIN
  FOR namespace IN
    SELECT objid FROM pg_depend JOIN pg_extension ON refclassid = pg_extension.tableoid AND refobjid = pg_extension.oid
    WHERE extname = '@extension@' AND deptype = 'e' AND classid = 'pg_namespace'::regclass
  LOOP
    IF master IS NOT NULL THEN
      EXECUTE format('ALTER SCHEMA %s OWNER TO %I', namespace, master);
      FOR routine IN SELECT oid FROM pg_proc WHERE pronamespace = namespace LOOP
        EXECUTE format('ALTER FUNCTION %s OWNER TO %I', routine, master);
      END LOOP;
    END IF;
    -- These come last, because they record the initial privileges with which pg_dump compares.
    EXECUTE format('GRANT USAGE ON SCHEMA %s TO PUBLIC', namespace);
    EXECUTE format('REVOKE ALL ON ALL FUNCTIONS IN SCHEMA %s FROM PUBLIC', namespace);
  END LOOP;
END $$;
