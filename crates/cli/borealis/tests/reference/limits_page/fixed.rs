//! The limits that nothing sets, or only the command line.

use cluster_records::layout::{CLUSTERS_MAX, DIRECTORY_BYTES_MAX, ENDPOINTS_MAX};
use compute::config::READERS_MAX;
use global_state::config as global;
use storage_node::StorageConfig;
use volume::stripes::{Geometry, STRIPES_BEYOND_SIZE};

use super::quantities::{share, size, time};

/// A resource, its limit, and what happens at the limit.
pub type Row = (&'static str, String, &'static str);

pub fn table(rows: &[Row]) -> String {
    let mut table = "| Resource | Limit | At the limit |\n|---|---|---|\n".to_owned();
    table.extend(
        rows.iter()
            .map(|(what, limit, beyond)| format!("| {what} | {limit} | {beyond} |\n")),
    );
    table
}

pub fn rows(node: &StorageConfig) -> Vec<Row> {
    [
        volumes(),
        storage_nodes(node),
        clusters(),
        hosts(),
        regions(),
        credentials(),
        keys_and_audit(),
        requests(),
        daemons(),
    ]
    .concat()
}

fn volumes() -> Vec<Row> {
    let page = units::PAGE_BYTES as u64;
    let group = size(Geometry::DEFAULT.group_blocks * page);
    let stripe = size(u64::from(Geometry::DEFAULT.stripe_blocks) * page);
    vec![
        (
            "Size of a protection group (`up --group-size`, fixed at creation)",
            group,
            "A protection group is added before the limit is reached.",
        ),
        (
            "Size of a stripe (`up --stripe-size`, fixed at creation)",
            stripe,
            "The file continues in another stripe.",
        ),
        (
            "Segments of a protection group (`up --segments`)",
            "3 full and 3 tail segments".to_owned(),
            "Tail segments store only WAL, and retain it until every full segment has it. With `full`, or by default on six disks, all six store pages.",
        ),
        (
            "Total capacity of the stripes in a protection group",
            format!("{STRIPES_BEYOND_SIZE} times its size"),
            "Further stripes are placed in another protection group.",
        ),
        (
            "Concurrent segment rebuilds",
            volume::holder::CHANGES_MAX.to_string(),
            "Further rebuilds wait.",
        ),
        (
            "Minimum free disk space for a new segment",
            size(volume::placement::DISK_FREE_BYTES_MIN),
            "The segment is placed on another node.",
        ),
        (
            "Timelines abandoned by backtracks",
            metadata_store::ABANDONED_VOLUMES_MAX.to_string(),
            "The oldest is deleted.",
        ),
        (
            "Conversion in a major version upgrade",
            time(compute::config::UPGRADE_TIME_MAX),
            "The cluster continues with its old version.",
        ),
        (
            "Retention period",
            time(volume::retention::WINDOW_MAX),
            "The request is refused.",
        ),
        (
            "Catalog entries of one WAL record (a prepared transaction's state, or about 20 bytes for each dropped relation fork)",
            size(wire_format::frame::FRAME_BYTES_MAX as u64),
            "The writer restarts without the record.",
        ),
    ]
}

fn storage_nodes(node: &StorageConfig) -> Vec<Row> {
    vec![
        (
            "Layer index cache of a storage node (plus 80 bytes for every 128 blocks of 16 KiB)",
            share(node, node.store().index_cache_bytes_max as u64),
            "Indexes are evicted and read again on demand.",
        ),
        (
            "Reading threads of a storage node, which are started on demand",
            format!(
                "{} with the default `memory_bytes`, and in proportion to it",
                node.read_threads_max()
            ),
            "Further reads wait.",
        ),
        (
            "Disk space that re-encryption leaves free",
            size(node.store().reencryption_reserve_bytes()),
            "It waits, and `borealis encryption` says how much it needs.",
        ),
        (
            "WAL queued for a storage node's journal",
            share(node, node.waiting_log_bytes().into()),
            "The node stops reading from its connections.",
        ),
        (
            "Handshake with a storage node",
            format!(
                "{}, and {} per message",
                time(storage_node::GREETING_LIMIT),
                size(wire_format::frame::HELLO_BYTES_MAX as u64)
            ),
            "The connection is closed.",
        ),
    ]
}

fn clusters() -> Vec<Row> {
    vec![
        ("Readers", READERS_MAX.to_string(), "The request is refused."),
        (
            "Writers of a MariaDB cluster",
            control_api::instances::WRITERS_MAX.to_string(),
            "The request is refused.",
        ),
        (
            "Cooldown of reader autoscaling",
            format!("{} h", control_api::scaling::COOLDOWN_SECONDS_MAX / 3600),
            "The request is refused.",
        ),
        (
            "Time for which autoscaling waits for a reader's sessions to leave",
            format!("{} min", scaling::readers::DRAIN_TIMEOUT.as_secs() / 60),
            "The reader is kept.",
        ),
        (
            "Additional clusters in a directory",
            CLUSTERS_MAX.to_string(),
            "The request is refused.",
        ),
        ("Custom endpoints", ENDPOINTS_MAX.to_string(), "The request is refused."),
        (
            "Replica lag of a failover target, in WAL",
            size(planner::failover::REPLAY_BACKLOG_MAX.0),
            "The reader is not promoted.",
        ),
        (
            "Capacity of a serverless instance",
            format!(
                "{} to {} ACU",
                control_api::scaling::Acu::MIN,
                control_api::scaling::Acu::MAX
            ),
            "The range is refused.",
        ),
        (
            "Idle time before a pause",
            format!("1 s to {} h", control_api::scaling::PAUSE_AFTER_SECONDS_MAX / 3600),
            "The time is refused.",
        ),
    ]
}

fn hosts() -> Vec<Row> {
    vec![
        (
            "Term of the writer's read lease, on several hosts",
            format!("{} s", wire_format::lease::LEASE_TERM.as_secs_f64()),
            "Statements wait until a read quorum renews it, and another host may replace the writer.",
        ),
        (
            "Hosts",
            operations::membership::HOSTS_MAX.to_string(),
            "The join is refused.",
        ),
        (
            "Unfinished handshakes at a gateway",
            gateway::config::HANDSHAKES_MAX.to_string(),
            "The address with the most loses its oldest one.",
        ),
        (
            "Concurrent join requests at a gateway",
            gateway::config::JOINS_MAX.to_string(),
            "The address with the most loses its oldest one.",
        ),
        (
            "Connections of other regions that a gateway relays",
            gateway::config::FOREIGN_MAX.to_string(),
            "Further connections are closed.",
        ),
        (
            "Connections through one forwarded socket",
            gateway::config::FORWARDS_MAX.to_string(),
            "Further connections wait.",
        ),
        (
            "Silence of another host's gateway",
            time(gateway::config::SILENCE_MAX),
            "Forwarded connections to that host are closed.",
        ),
    ]
}

fn regions() -> Vec<Row> {
    vec![
        (
            "WAL in flight to a secondary region, or waiting in its receiver",
            size(volume::replication::WINDOW_BYTES),
            "Further WAL waits in the primary region's journals.",
        ),
        (
            "Regions of a global database",
            global::REGIONS_MAX.to_string(),
            "Another region is refused.",
        ),
        (
            "Silence of a region",
            time(global::SILENCE_MAX),
            "The region is reported as unreachable.",
        ),
        (
            "Silence of a region whose readers send `hot_standby_feedback`",
            time(global::FEEDBACK_TIME_MAX),
            "The feedback no longer applies.",
        ),
        (
            "Silence of a region for which WAL and page versions are retained",
            time(global::HOLD_TIME_MAX),
            "The region has to catch up from page versions.",
        ),
        (
            "RPO of a global database",
            format!("1 to {} s", control_api::global::RPO_SECONDS_MAX),
            "The change is refused.",
        ),
        (
            "WAL that the primary writes during one seeding or catch-up",
            size(global::TRANSFER_HOLD_BYTES_MAX),
            "The transfer starts again once the GC horizon has passed it.",
        ),
        (
            "Download for seeding or a catch-up, in a second (`global-transfer-rate`)",
            size(compute::config::TRANSFER_BYTES_PER_SECOND_DEFAULT),
            "The transfer is throttled.",
        ),
        (
            "Lag of the target of a switchover",
            time(global::SWITCHOVER_LAG_MAX),
            "The switchover is refused.",
        ),
        (
            "Time without progress in a switchover",
            time(global::SWITCHOVER_STALL_MAX),
            "The switchover is cancelled.",
        ),
        (
            "Regions that are peers of each other",
            cluster_records::regions::SHARES_COUNT.to_string(),
            "The join is refused.",
        ),
    ]
}

fn credentials() -> Vec<Row> {
    vec![
        (
            "Previous passwords of an account in their grace period",
            control_api::instances::PREVIOUS_PASSWORDS_MAX.to_string(),
            "The oldest is refused.",
        ),
        (
            "Grace period of a password",
            format!("{} days", control_api::instances::GRACE_SECONDS_MAX / 86_400),
            "The request is refused.",
        ),
        (
            "Time between scheduled password rotations",
            format!(
                "{} days",
                control_api::instances::ROTATION_INTERVAL_SECONDS_MAX / 86_400
            ),
            "The request is refused.",
        ),
        (
            "Access keys",
            cluster_records::access_keys::KEYS_MAX.to_string(),
            "The request is refused.",
        ),
        (
            "Clusters, users and actions that an access key lists",
            format!(
                "{}, of {} bytes each",
                control_api::access::PATTERNS_MAX,
                control_api::access::PATTERN_BYTES_MAX
            ),
            "The request is refused.",
        ),
        (
            "Length of an IAM authentication token",
            format!("{} bytes", login_messages::TOKEN_BYTES_MAX),
            "The login is refused.",
        ),
        (
            "Age of an IAM authentication token",
            time(sigv4::token::LIFETIME_MAX.unsigned_abs()),
            "The login is refused.",
        ),
    ]
}

fn keys_and_audit() -> Vec<Row> {
    vec![
        (
            "A request to AWS KMS or Vault, with its retries",
            time(key_service::config::REQUEST_TIMEOUT),
            "The master key counts as unavailable.",
        ),
        (
            "A response of AWS KMS or Vault",
            size(key_service::config::RESPONSE_BYTES_MAX),
            "It is refused.",
        ),
        (
            "A master key's file or credentials file",
            size(key_service::config::FILE_BYTES_MAX),
            "It is refused.",
        ),
        (
            "A master key's name",
            size(key_service::config::NAME_BYTES_MAX as u64),
            "It is refused.",
        ),
        (
            "Time between two tests of a master key",
            format!(
                "{} s, or {} s after a failure",
                agent::KEY_CHECK_INTERVAL.as_secs(),
                agent::KEY_RETRY_PAUSE.as_secs()
            ),
            "Running clusters continue without the key, and starting ones wait.",
        ),
        (
            "Audit log of a host (`audit-max-size`)",
            size(audit_log::config::LOG_BYTES_DEFAULT),
            "The oldest entries are deleted early, with an event.",
        ),
        (
            "Audit entries that a daemon queues",
            audit_log::config::QUEUE_ENTRIES_MAX.to_string(),
            "Further entries are lost and counted.",
        ),
        (
            "Refusals that a daemon audits in a burst",
            audit_log::config::REFUSALS_BURST_MAX.to_string(),
            "One refusal is recorded each second, and the others are counted.",
        ),
        (
            "Statement in the audit log",
            size(audit_log::config::STATEMENT_BYTES_MAX as u64),
            "The statement is truncated.",
        ),
    ]
}

fn requests() -> Vec<Row> {
    vec![
        (
            "DB proxies in the RDS API",
            format!(
                "{}, each with {} additional endpoints and {} of `Auth`",
                api_server::config::PROXIES_MAX,
                api_server::config::PROXY_ENDPOINTS_MAX,
                size(api_server::config::PROXY_AUTH_BYTES_MAX as u64)
            ),
            "The request is refused.",
        ),
        (
            "Connections to the API process",
            api_server::config::CONNECTIONS_MAX.to_string(),
            "Further connections wait.",
        ),
        (
            "Memory of all API requests",
            size(api_server::config::MEMORY_BYTES as u64),
            "Further large requests and Data API results wait.",
        ),
        (
            "Wait of an API request for memory",
            time(api_server::config::MEMORY_TIMEOUT),
            "It fails with `ServiceUnavailable`, which clients retry. A statement that already runs exceeds the budget instead.",
        ),
        (
            "Decoded parameters of an API request",
            size(api_server::config::INPUTS_BYTES as u64),
            "The request is refused. That is about 400,000 values.",
        ),
        (
            "Body of an API request",
            size(api_server::config::BODY_BYTES_MAX as u64),
            "The request is refused.",
        ),
        (
            "Wait for the headers or the body of an API request",
            time(api_server::config::REQUEST_TIMEOUT),
            "The connection is closed.",
        ),
        (
            "Connections to the control process",
            format!(
                "{}, each idle for at most {}",
                metadata_store::CONNECTIONS_MAX,
                time(metadata_store::SILENCE_MAX)
            ),
            "Further connections wait.",
        ),
        (
            "Concurrent requests to the agent",
            format!(
                "{}, each of at most {}",
                agent::ORDERS_MAX,
                size(agent::ORDER_BYTES_MAX)
            ),
            "The request is refused.",
        ),
    ]
}

fn daemons() -> Vec<Row> {
    vec![
        (
            "Restart delay of a daemon that fails repeatedly",
            format!(
                "{}, doubling to {}",
                time(supervision::PAUSE_MIN),
                time(supervision::PAUSE_MAX)
            ),
            "",
        ),
        (
            "Retry delay when PostgreSQL fails to start",
            format!("up to {}", time(compute::PAUSE_LONG_MAX)),
            "",
        ),
        (
            "Log files of a daemon (`BOREALIS_LOG` sets the log level)",
            format!(
                "{} files of {}",
                telemetry::FILES_KEPT + 1,
                size(telemetry::FILE_BYTES_MAX)
            ),
            "The oldest file is deleted.",
        ),
        (
            "Ports of the daemons, two for each (`up --ports FIRST-LAST`)",
            format!(
                "from {} up to the ephemeral port range",
                cluster_config::setup::ports::PORT_MIN
            ),
            "Starting another daemon fails with an error.",
        ),
        (
            "Path length of the cluster directory",
            format!("{} bytes", DIRECTORY_BYTES_MAX),
            "`up` refuses the directory, because Unix socket paths are limited.",
        ),
    ]
}
