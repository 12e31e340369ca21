-- The cluster in SQL. Names and columns that begin with `aurora` are those that AWS's drivers ask for. Each function checks rights itself.
CREATE OR REPLACE FUNCTION pg_catalog.borealis_topology() RETURNS json LANGUAGE C VOLATILE AS 'borealis', 'borealis_topology';
CREATE OR REPLACE FUNCTION pg_catalog.borealis_wait_for_lsn(lsn pg_lsn, timeout_ms integer DEFAULT 10000) RETURNS boolean
  LANGUAGE C VOLATILE STRICT AS 'borealis', 'borealis_wait_for_lsn';
CREATE OR REPLACE FUNCTION pg_catalog.aurora_inject_crash(what text) RETURNS void LANGUAGE C VOLATILE STRICT AS 'borealis', 'borealis_crash';
CREATE OR REPLACE FUNCTION pg_catalog.aurora_inject_replica_failure(percent integer, seconds integer, reader text) RETURNS void
  LANGUAGE C VOLATILE STRICT AS 'borealis', 'borealis_stall';
CREATE OR REPLACE FUNCTION pg_catalog.aurora_db_instance_identifier() RETURNS text LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
  AS $$ SELECT borealis_topology() ->> 'name' $$;
CREATE OR REPLACE FUNCTION pg_catalog.aurora_version() RETURNS text LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
  AS $$ SELECT concat_ws('.', number / 10000, number % 10000, 0) FROM CAST(current_setting('server_version_num') AS integer) AS number $$;
CREATE OR REPLACE FUNCTION pg_catalog.borealis_role() RETURNS text LANGUAGE sql VOLATILE
  AS $$ SELECT CASE WHEN pg_catalog.pg_is_in_recovery() THEN 'reader' ELSE 'writer' END $$;
CREATE OR REPLACE FUNCTION pg_catalog.aurora_replica_status() RETURNS TABLE (
    server_id text, session_id text, durable_lsn bigint, highest_lsn_rcvd bigint, current_read_lsn bigint,
    cur_replay_latency_in_usec bigint, active_txns bigint, is_current boolean, last_transport_error integer,
    last_error_timestamp timestamptz, last_update_timestamp timestamptz, feedback_xmin bigint, feedback_epoch bigint,
    replica_lag_in_msec real, log_stream_speed_in_kib_per_second double precision, log_buffer_sequence_number bigint,
    oldest_read_view_trx_id bigint, oldest_read_view_lsn bigint, pending_read_ios bigint, read_ios bigint, iops bigint, cpu real)
  LANGUAGE sql VOLATILE ROWS 16 SET search_path = pg_catalog, pg_temp AS $$
    SELECT name, CASE session WHEN 0 THEN 'MASTER_SESSION_ID' ELSE session::text END, durable, CASE WHEN session <> 0 THEN durable END,
      nullif(replayed, 0), CASE WHEN session <> 0 THEN lag_us END, NULL::bigint, true, NULL::integer,
      NULL::timestamptz, to_timestamp(heard_at_us / 1e6), feedback & 4294967295, feedback >> 32,
      CASE WHEN session <> 0 THEN lag_us / 1e3 END, NULL::float8, NULL::bigint,
      NULL::bigint, nullif(hold, 0), NULL::bigint, pages_read, NULL::bigint, processor_permille / 10.0
    FROM json_to_recordset(borealis_topology() -> 'participants') AS (name text, session bigint, heard_at_us bigint, durable bigint,
      replayed bigint, hold bigint, lag_us bigint, feedback bigint, pages_read bigint, processor_permille integer) $$;
CREATE OR REPLACE FUNCTION pg_catalog.aurora_global_db_status() RETURNS TABLE (
    aws_region text, highest_lsn_written bigint, durability_lag_in_msec bigint, rpo_lag_in_msec bigint,
    last_lag_calculation_time timestamptz, feedback_epoch bigint, feedback_xmin bigint)
  LANGUAGE sql VOLATILE ROWS 2 SET search_path = pg_catalog, pg_temp AS $$
    SELECT region, nullif(durable, 0), CASE WHEN is_primary THEN -1 ELSE lag_ms END, CASE WHEN is_primary THEN -1 ELSE lag_ms END,
      to_timestamp(CASE WHEN is_primary THEN 0 ELSE measured_at_us / 1e6 END),
      CASE WHEN is_primary THEN 0 ELSE feedback >> 32 END, CASE WHEN is_primary THEN 0 ELSE feedback & 4294967295 END
    FROM json_to_recordset(borealis_topology() -> 'regions')
      AS (region text, is_primary boolean, durable bigint, lag_ms bigint, measured_at_us bigint, feedback bigint) $$;
CREATE OR REPLACE FUNCTION pg_catalog.aurora_global_db_instance_status() RETURNS TABLE (
    server_id text, session_id text, aws_region text, durable_lsn bigint, highest_lsn_rcvd bigint, feedback_epoch bigint,
    feedback_xmin bigint, oldest_read_view_lsn bigint, visibility_lag_in_msec bigint)
  LANGUAGE sql VOLATILE ROWS 16 SET search_path = pg_catalog, pg_temp AS $$
    SELECT name, CASE WHEN is_writer THEN 'MASTER_SESSION_ID' ELSE concat_ws('/', region, name) END, region, nullif(visible, 0),
      nullif(received, 0), feedback >> 32, feedback & 4294967295, nullif(oldest_read, 0), lag_ms
    FROM json_to_recordset(borealis_topology() -> 'regions') AS regions (region text, instances json),
      json_to_recordset(instances)
        AS (name text, is_writer boolean, visible bigint, received bigint, feedback bigint, oldest_read bigint, lag_ms bigint) $$;
