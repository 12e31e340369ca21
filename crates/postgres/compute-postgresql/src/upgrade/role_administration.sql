-- From PostgreSQL 16 on, CREATEROLE covers only the roles that its holder administers. A restricted master user has no superuser who
-- could grant that, so it gets what it would have if it had created the existing roles. The library still guards the protected ones.
DO $$
DECLARE
  master regrole;
  other regrole;
BEGIN
  FOR master IN
    SELECT member FROM pg_auth_members JOIN pg_authid ON pg_authid.oid = member
    WHERE roleid = 'rds_superuser'::regrole AND rolcreaterole AND NOT rolsuper ORDER BY member
  LOOP
    EXECUTE format('GRANT rds_superuser TO %s WITH ADMIN TRUE', master);
    FOR other IN
      SELECT oid FROM pg_authid WHERE 16384 <= oid AND rolname !~ '^pg_' AND NOT rolreplication AND NOT pg_has_role(oid, master, 'MEMBER')
    LOOP
      EXECUTE format('GRANT %s TO %s WITH ADMIN TRUE%s', other, master,
        CASE WHEN NOT EXISTS (SELECT FROM pg_auth_members WHERE roleid = other AND member = master) THEN ', INHERIT FALSE, SET FALSE' END);
    END LOOP;
  END LOOP;
END $$
