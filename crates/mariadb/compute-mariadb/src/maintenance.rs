//! What an operator asks of a running MariaDB. Everything here blocks.

pub mod account;
pub(crate) mod activity;
pub(crate) mod buffer_pool;
mod built_ins;
mod live_settings;
pub mod master_user;
mod procedures;
mod retention;
mod risks;
pub mod rotation;
mod session;
pub(crate) mod upkeep;

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use wire_format::feed::Drain;

pub(crate) use live_settings::APPLIED_OPTIONS;
pub use live_settings::{LiveSettings, option_name};
pub use risks::tables_at_risk;
pub use session::Session;

const TRANSACTIONS: &str = "SELECT trx_mysql_thread_id, trx_started FROM information_schema.innodb_trx WHERE trx_mysql_thread_id <> 0 \
     AND trx_mysql_thread_id NOT IN (SELECT id FROM information_schema.processlist WHERE command = 'Slave_SQL')";
/// InnoDB refreshes that table only when it has not been read for 100 ms.
const TRANSACTIONS_POLL: Duration = Duration::from_millis(120);

/// Waits a few seconds for the transactions that are running now.
pub fn drain(session: &Session) -> io::Result<()> {
    let (began, mut running) = (Instant::now(), session.run(&[TRANSACTIONS])?);
    while !running.is_empty() && began.elapsed() < Drain::Finish.limit() {
        std::thread::sleep(TRANSACTIONS_POLL);
        let now = session.run(&[TRANSACTIONS])?;
        running.retain(|transaction| now.contains(transaction));
    }
    Ok(())
}

/// Waits briefly until the reader in this folder shows every commit so far, and returns whether it does.
pub fn catch_up(folder: &Path) -> io::Result<bool> {
    let mut stream = UnixStream::connect(folder.join(innodb_messages::socket::CATCH_UP))?;
    stream.set_read_timeout(Some(Drain::Finish.limit()))?;
    match stream.read(&mut [0]) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(false),
        read => Ok(read? == 1),
    }
}

/// Whether the server in this folder is one of several writers.
pub fn has_other_writers(folder: &Path) -> io::Result<bool> {
    folder.join(mariadb_messages::galera::SOCKET).try_exists()
}

/// Makes the Galera server in this folder the majority. All other writers must be fenced.
pub async fn continue_alone(folder: &Path) -> io::Result<()> {
    let (session, statement) = (
        Session::of(folder),
        "SET GLOBAL wsrep_provider_options = 'pc.bootstrap=yes'",
    );
    tokio::task::spawn_blocking(move || session.run(&[statement]).map(drop)).await?
}
