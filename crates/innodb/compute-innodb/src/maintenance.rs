//! What the instance asks of a running server of either kind. Everything here blocks.

pub mod activity;
pub(crate) mod buffer_pool;
pub mod live_options;
pub mod procedures;
mod session;

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use innodb_messages::accounts::{ADMINISTRATOR, RENAMED_ADMINISTRATOR, RESERVATION_PREFIX};
use innodb_messages::maintenance::MYSQL_USER;
use wire_format::feed::Drain;

pub use live_options::APPLIED_OPTIONS;
pub use session::{Session, literal, request};

/// InnoDB refreshes that table only when it has not been read for 100 ms.
const TRANSACTIONS_POLL: Duration = Duration::from_millis(120);

/// Waits a few seconds for the transactions that are running now.
pub fn drain(session: &Session) -> io::Result<()> {
    let transactions = format!(
        "SELECT trx_mysql_thread_id, trx_started FROM information_schema.innodb_trx WHERE trx_mysql_thread_id <> 0 AND trx_mysql_thread_id \
         NOT IN (SELECT id FROM information_schema.processlist WHERE command = 'Slave_SQL' OR user IN ('system user', '{MYSQL_USER}'))"
    );
    let (began, mut running) = (Instant::now(), session.run(&[&transactions])?);
    while !running.is_empty() && began.elapsed() < Drain::Finish.limit() {
        std::thread::sleep(TRANSACTIONS_POLL);
        let now = session.run(&[&transactions])?;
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

/// The condition that the cluster has a restricted master user, and has reserved this name for its administrator.
pub fn is_reserved(account: &str) -> String {
    format!(
        "EXISTS (SELECT 1 FROM information_schema.tables WHERE table_schema = 'mysql' AND table_name = '{RESERVATION_PREFIX}{account}')"
    )
}

/// The name of the administrator's account.
pub fn administrator(session: &Session) -> io::Result<&'static str> {
    let is_renamed = session.holds(&is_reserved(RENAMED_ADMINISTRATOR))?;
    Ok(if is_renamed {
        RENAMED_ADMINISTRATOR
    } else {
        ADMINISTRATOR
    })
}
