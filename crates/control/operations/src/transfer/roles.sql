-- What an import does about the roles. Each row begins with its kind. The administrator is chosen as in `maintenance/account.rs`.
WITH administrator (name) AS (
    SELECT CASE WHEN EXISTS (SELECT FROM pg_authid WHERE oid = :rds_superuser)
        AND EXISTS (SELECT FROM pg_authid WHERE rolname = CASE WHEN rolsuper THEN 'rdsadmin' ELSE 'postgres' END)
    THEN 'rdsadmin' ELSE 'postgres' END
)
SELECT CASE WHEN rolsuper THEN 'superuser ' WHEN NOT rolsuper THEN 'ordinary ' ELSE 'absent ' END || name
FROM administrator LEFT JOIN pg_authid ON rolname = name
UNION ALL
SELECT format('md5 %I', rolname) FROM administrator, pg_authid WHERE rolcanlogin AND rolpassword LIKE 'md5%' AND rolname <> name
UNION ALL
SELECT format('passwordless %I', rolname) FROM administrator, pg_authid WHERE rolcanlogin AND rolpassword IS NULL AND rolname <> name
