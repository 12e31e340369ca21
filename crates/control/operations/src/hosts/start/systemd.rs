//! A cluster in the foreground, as a service of systemd: with `Type=notify`, `systemctl start` returns when a query is answered
//! (sd_notify(3)).

use std::ffi::OsStr;
use std::io::Result;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use crate::context::Context;

/// Names systemd's socket, in the environment. Nobody below this process is to inherit it: PostgreSQL would speak there, too.
pub(super) const SOCKET: &str = "NOTIFY_SOCKET";

/// Reports that the cluster answers, if systemd started this process.
pub(super) fn notify_ready(context: &Context<'_>) {
    notify(context, "READY=1");
}

/// Asks systemd to wait this long from now, so that it does not abort a start that makes progress.
pub(super) fn extend_timeout(context: &Context<'_>, time: Duration) {
    notify(context, &format!("EXTEND_TIMEOUT_USEC={}", time.as_micros()));
}

fn notify(context: &Context<'_>, message: &str) {
    let Some(socket) = std::env::var_os(SOCKET) else {
        return;
    };
    if let Err(error) = send(&socket, message.as_bytes()) {
        context.warn(format!(
            "cannot send {message:?} to systemd at {}: {error}",
            socket.display()
        ));
    }
}

fn send(socket: &OsStr, message: &[u8]) -> Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(message, &address)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_of_both_kinds_hear_it() {
        let name = format!("borealis-systemd-{}", std::process::id());
        let path = std::env::temp_dir().join(&name);
        let abstract_address = SocketAddr::from_abstract_name(&name).expect("a short name");
        let listeners = [
            (path.clone().into_os_string(), UnixDatagram::bind(&path)),
            (format!("@{name}").into(), UnixDatagram::bind_addr(&abstract_address)),
        ];
        for (socket, listener) in listeners {
            send(&socket, b"READY=1").expect("somebody listens");
            let mut heard = [0; 16];
            let bytes = listener.expect("a free name").recv(&mut heard).expect("a message");
            assert_eq!(&heard[..bytes], b"READY=1");
        }
        std::fs::remove_file(path).expect("it is ours");
        assert!(send("/nowhere/at/all".as_ref(), b"").is_err());
    }
}
