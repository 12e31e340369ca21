//! Counts the new connections that the proxy refuses, and records them in the audit log.

use std::net::{IpAddr, Ipv4Addr};

use audit_log::{Entry, Kind};

use crate::metrics::{self, Reason};
use crate::startup::Startup;

/// Records the refusal of a client whose first message has not been read.
pub(crate) fn record_address(reason: Reason, client: IpAddr) {
    metrics::refused(reason);
    audit_log::record(entry(reason, client));
}

/// Records the refusal of a client with the user and the database that its message names.
pub(crate) fn record(reason: Reason, startup: &Startup) {
    metrics::refused(reason);
    let client = startup
        .origin
        .as_ref()
        .map_or(Ipv4Addr::LOCALHOST.into(), |origin| origin.client.ip());
    let [user, database] = ["user", "database"].map(|name| startup.option(name).unwrap_or_default());
    audit_log::record(entry(reason, client).user(user).database(database));
}

fn entry(reason: Reason, client: IpAddr) -> Entry {
    Entry::new(Kind::Login, "connect").client(client).refused(match reason {
        Reason::NoPlace | Reason::Overrun => "the endpoint has reached its connection limit",
        Reason::NoWriter => "no instance became available",
        Reason::NoBackend => "no backend became available",
        Reason::NotAllowed => "the address is not allowed",
        Reason::TooManyLogins => "too many connections from this address are waiting to log in",
        Reason::NoTls => "remote connections require TLS",
    })
}
