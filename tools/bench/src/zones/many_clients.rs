//! sysbench's `oltp_read_write` for thousands of clients, which all log in before the first one begins.

use std::fmt::Display;
use std::process::Command;

use anyhow::Result;

use super::system::System;

/// The servers accept this many clients.
pub const CLIENTS_MAX: u32 = 5100;
/// PostgreSQL's default for `max_connections` leaves room for this many backends of clients.
pub const BACKENDS_COUNT: u32 = 90;
/// Both systems use MariaDB's thread pool. A commit that waits for another zone keeps its group busy, so there are far more groups than CPUs.
pub const MARIADB_SETTINGS: [(&str, &dyn Display); 3] = [
    ("max_connections", &CLIENTS_MAX),
    ("thread_handling", &"pool-of-threads"),
    ("thread_pool_size", &64),
];
/// Logins are not measured. Borealis starts a PostgreSQL process for each, and a slow CPU does not manage 100 a second.
const LOGINS_A_SECOND: u32 = 30;
/// Every client has ended a transaction after the warm-up, unless the system is slower than this.
const WARM_UP_TRANSACTIONS_A_SECOND: u32 = 150;
const SPARE_SECONDS: u32 = 8;

/// sysbench gives its threads only 30 s to start, so they log in during their first event.
const SCRIPT: &str = r#"
require("oltp_read_write")
local ffi = require("ffi")
ffi.cdef("int usleep(unsigned int)")
local log_in, transaction = thread_init, event
function thread_init() end
function event()
  if con then
    return transaction()
  end
  local start = os.time() + LOGIN_SECONDS
  ffi.C.usleep(sysbench.tid * 1000000 / LOGINS_A_SECOND)
  log_in()
  assert(os.time() < start, "the logins have taken too long")
  ffi.C.usleep((start - os.time()) * 1000000)
end
"#;

/// The command, and the seconds that pass before it can be measured. PgBouncer has no prepared statements, so no system gets them.
pub fn client(system: &System, database: &str, clients_count: u32) -> Result<(Command, u32)> {
    let login_seconds = SPARE_SECONDS + clients_count / LOGINS_A_SECOND;
    let script = format!("local LOGIN_SECONDS, LOGINS_A_SECOND = {login_seconds}, {LOGINS_A_SECOND}{SCRIPT}");
    let mut command = system.sysbench_at(system.servers.port_for(clients_count), database);
    command
        .arg(system.script_file("lua", &script)?)
        .arg("--db-ps-mode=disable");
    let warm_up_seconds = SPARE_SECONDS + clients_count / WARM_UP_TRANSACTIONS_A_SECOND;
    Ok((command, login_seconds + warm_up_seconds))
}
