-- Removes the objects of Borealis from one database of an export. One on which a user's object depends stays.
SELECT set_config('export.has_plpgsql', EXISTS (SELECT FROM pg_extension WHERE extname = 'plpgsql')::text, false);

CREATE EXTENSION IF NOT EXISTS plpgsql;

DO $$
DECLARE
    object text;
BEGIN
    FOR object IN SELECT name FROM (:objects) AS objects ORDER BY rank LOOP
        BEGIN
            -- No error can be caught while this setting is on. An error also restores it.
            SET LOCAL exit_on_error = off;
            EXECUTE 'DROP ' || object;
            SET LOCAL exit_on_error = on;
        EXCEPTION
            WHEN dependent_objects_still_exist OR lock_not_available THEN NULL;
            WHEN OTHERS THEN RAISE EXCEPTION 'cannot drop %: %', object, SQLERRM;
        END;
    END LOOP;
    IF NOT current_setting('export.has_plpgsql')::boolean THEN
        DROP EXTENSION plpgsql;
    END IF;
END $$;

DELETE FROM pg_shseclabel WHERE provider = 'borealis';

DELETE FROM pg_authid WHERE starts_with(rolname, 'pg_borealis_password_');

-- Stock PostgreSQL would warn of these settings at each login, and fail at each call of the function.
UPDATE pg_proc SET proconfig = (SELECT array_agg(item) FROM unnest(proconfig) AS item WHERE item !~ :own_setting)
WHERE EXISTS (SELECT FROM unnest(proconfig) AS item WHERE item ~ :own_setting);
DELETE FROM pg_db_role_setting WHERE NOT EXISTS (SELECT FROM unnest(setconfig) AS item WHERE item !~ :own_setting);
UPDATE pg_db_role_setting SET setconfig = ARRAY(SELECT item FROM unnest(setconfig) AS item WHERE item !~ :own_setting)
WHERE EXISTS (SELECT FROM unnest(setconfig) AS item WHERE item ~ :own_setting);
