//! Looks up the tables that foreign keys connect.

use std::io;

use early_release::Tables;
use innodb_library::commits::foreign_keys::number_of;
use innodb_library::maintenance;

const SETTINGS: &str = "SET sql_log_off = 1, long_query_time = 31536000, sql_select_limit = 18446744073709551615, \
    sql_big_selects = 1, max_execution_time = 0, NAMES utf8mb4";
const KEYS: &str = "SELECT constraint_schema, table_name, unique_constraint_schema, referenced_table_name \
    FROM information_schema.referential_constraints";

pub(crate) fn linked_tables() -> io::Result<Tables> {
    let mut linked = Tables::NONE;
    let names = maintenance::rows([SETTINGS, KEYS].map(str::as_bytes))?.concat();
    for [database, table] in names.as_chunks().0 {
        linked.add(number_of([database.as_bytes(), table.as_bytes()]));
    }
    Ok(linked)
}
