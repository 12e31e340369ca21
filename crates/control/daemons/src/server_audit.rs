//! Records the logins and statements that an instance's database server reports. The server never opens the audit log itself.

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use audit_report::{DATAGRAM_BYTES_MAX, Report, SOCKET};
use cluster_records::files::{make_folder, remove_file};

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Receives reports in the instance's folder until the process ends.
pub(crate) fn serve(folder: &Path) -> Result<()> {
    let path = folder.join(SOCKET);
    make_folder(folder)?;
    let socket = server_user::impersonate(|| {
        remove_file(&path)?;
        UnixDatagram::bind(&path).with_context(|| format!("listen on {}", path.display()))
    })?;
    let thread = std::thread::Builder::new().name("server-audit".to_owned());
    thread.spawn(move || receive(&socket))?;
    Ok(())
}

fn receive(socket: &UnixDatagram) {
    let mut datagram = vec![0; DATAGRAM_BYTES_MAX];
    loop {
        match socket
            .recv(&mut datagram)
            .map(|length| Report::decode(&datagram[..length]))
        {
            Ok(Some((report, lost_count))) => {
                audit_log::report_lost(lost_count);
                // A server that reports faster than the log is written slows down, and loses nothing.
                audit_log::entry_of(&report)
                    .into_iter()
                    .for_each(audit_log::record_or_wait);
            }
            Ok(None) => audit_log::report_lost(1),
            Err(error) => {
                tracing::warn!(%error, "audit.receive");
                std::thread::sleep(RETRY_PAUSE);
            }
        }
    }
}
