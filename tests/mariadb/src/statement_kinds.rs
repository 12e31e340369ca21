//! Every kind of statement that MariaDB or MySQL counts leaves nothing in its session, or something that moves, or something that pins.
//!
//! The kinds come from the running server, so a release with a new one fails here until it is examined.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use harness::Cluster;
use serde_json::Value;

use crate::connection::Connection;
use crate::session::Address;

/// These define objects, of which only temporary ones belong to a session, or show something.
const STATELESS_PREFIXES: [&str; 4] = ["alter_", "create_", "drop_", "show_"];
/// These change the data or the server, have an effect only until the transaction ends, or run other statements.
const STATELESS: &str = "admin_commands analyze assign_to_keycache begin call_procedure change_master change_repl_filter
    change_replication_source check checksum clone commit compound_sql delete delete_multi empty_query execute_immediate explain_other
    grant grant_role grant_roles group_replication_start group_replication_stop help import insert_select install_component
    install_plugin kill load optimize preload_keys purge purge_before_date release_savepoint rename_table rename_user repair replace
    replace_select replica_start replica_stop reset restart revoke revoke_all revoke_role revoke_roles rollback rollback_to_savepoint
    savepoint set_password shutdown start_all_slaves start_slave stop_all_slaves stop_slave truncate uninstall_component uninstall_plugin
    update update_multi xa_recover";
/// These use or end the state of an example below.
const DEPENDENT: &str =
    "dealloc_sql execute_sql ha_close ha_read unlock_instance unlock_tables xa_commit xa_end xa_prepare xa_rollback";
/// The binary protocol and lost warnings are checked with the drivers.
const OF_PROTOCOL: &str =
    "resignal signal stmt_close stmt_execute stmt_fetch stmt_prepare stmt_reprepare stmt_reset stmt_send_long_data";

/// A kind, a statement of it, and a value that shows its effect.
const MOVING: [(&str, &str, &str); 5] = [
    ("change_db", "USE mysql", "DATABASE()"),
    ("insert", "INSERT t VALUES ()", "LAST_INSERT_ID()"),
    ("select", "SELECT LAST_INSERT_ID(7)", "LAST_INSERT_ID()"),
    ("set_option", "SET div_precision_increment = 9", "1 / 3"),
    ("set_role", "SET ROLE kinds", "CURRENT_ROLE()"),
];
/// A kind, a statement of it, and the reason for its pin.
const PINNING: [(&str, &str, &str); 16] = [
    ("backup", "BACKUP STAGE START", "lock"),
    ("backup_lock", "BACKUP LOCK t", "lock"),
    ("binlog", "BINLOG ''", "setting"),
    ("create_table", "CREATE TEMPORARY TABLE own (n INT)", "temporary_table"),
    ("create_sequence", "CREATE TEMPORARY SEQUENCE own", "temporary_table"),
    ("do", "DO GET_LOCK('kinds', 60)", "lock"),
    ("flush", "FLUSH TABLES WITH READ LOCK", "lock"),
    ("flush", "FLUSH TABLES t WITH READ LOCK", "lock"),
    ("flush", "FLUSH TABLES t FOR EXPORT", "lock"),
    ("get_diagnostics", "GET DIAGNOSTICS @n = NUMBER", "user_variable"),
    ("ha_open", "HANDLER t OPEN", "lock"),
    ("lock_instance", "LOCK INSTANCE FOR BACKUP", "lock"),
    ("lock_tables", "LOCK TABLES t READ", "lock"),
    ("prepare_sql", "PREPARE named FROM 'DO 1'", "named_statement"),
    ("set_resource_group", "SET RESOURCE GROUP USR_default", "setting"),
    ("xa_start", "XA START 'kinds'", "xa"),
];

/// Checks the list and the pins, and then the state that moves while `replace` ends the server.
pub fn check(cluster: &Cluster, replace: impl FnOnce() -> Result<()>) -> Result<()> {
    let address = Address::of(cluster.url())?;
    address.sql("CREATE DATABASE kinds; CREATE TABLE kinds.t (n SERIAL); CREATE ROLE kinds; GRANT kinds TO admin")?;
    let open = || {
        let mut session = Connection::open(&address)?;
        session.rows("USE kinds").map(|_| session)
    };
    let counters = open()?.rows(r"SHOW GLOBAL STATUS LIKE 'Com\_%'")?;
    let kinds = BTreeSet::from_iter(
        counters
            .iter()
            .filter_map(|row| row.strip_prefix("Com_")?.split('\t').next()),
    );
    let unknown = Vec::from_iter(kinds.iter().filter(|kind| !is_examined(kind)));
    ensure!(
        kinds.contains("select") && unknown.is_empty(),
        "these kinds were not examined: {unknown:?}"
    );

    for (_, statement, reason) in PINNING.into_iter().filter(|(kind, ..)| kinds.contains(kind)) {
        let mut session = open()?;
        let id: u64 = session.rows("SELECT CONNECTION_ID()")?[0].parse()?;
        // The empty `BINLOG` fails, and pins all the same.
        let outcome = session.attempt(statement)?;
        let clients: Vec<Value> = serde_json::from_str(&cluster.borealis(&["clients", "--json"])?)?;
        let own = clients
            .iter()
            .find(|client| client["pid"] == id)
            .context("the session is listed")?;
        ensure!(own["tie"] == reason, "{statement}: {outcome:?}, {own}");
    }
    let mut moving = Vec::new();
    for (_, statement, value) in MOVING {
        let (mut session, query) = (open()?, format!("SELECT {value}"));
        let before = session.rows(&query)?;
        session.rows(statement)?;
        let after = session.rows(&query)?;
        ensure!(before != after, "{statement} has no effect");
        moving.push((session, query, after));
    }
    replace()?;
    for (mut session, query, expected) in moving {
        assert_eq!(session.rows(&query)?, expected, "{query}");
    }
    Ok(())
}

fn is_examined(kind: &str) -> bool {
    let listed = [STATELESS, DEPENDENT, OF_PROTOCOL]
        .into_iter()
        .flat_map(str::split_whitespace);
    let with_example = MOVING.into_iter().chain(PINNING).map(|(kind, ..)| kind);
    STATELESS_PREFIXES.iter().any(|prefix| kind.starts_with(prefix))
        || listed.chain(with_example).any(|known| known == kind)
}
