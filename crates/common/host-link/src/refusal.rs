//! The reasons for which a connection is refused.

use std::io;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustls::{AlertDescription, CertificateError};

use crate::identity::Role;
use crate::route::Service;

/// Anyone can cause a failed handshake, so a process logs at most one in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Why two hosts do not talk to each other. It converts to [`io::ErrorKind::PermissionDenied`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    /// One side does not trust the other's certificate authority.
    #[error("the certificate belongs to another cluster, or to a certificate authority that was replaced")]
    OtherCluster,
    /// The server is not the one that the client has dialled.
    #[error("the certificate names another host or role; check the addresses in `borealis host list`")]
    WrongName,
    /// The client's role does not permit the service.
    #[error("the role {0} may not connect to {1}")]
    WrongRole(Role, Service),
    /// A host is not in the list of members.
    #[error("{0} is not a member of the cluster: it was removed, or has not finished joining")]
    NotMember(String),
    /// A region is not in the list of peers. The name may come from an unauthenticated client.
    #[error("the region {0:?} is not a peer of this one: it was removed, or has not finished joining")]
    NotPeer(String),
    /// A peer region requests data of a cluster that is not replicated to it.
    #[error("the region {0} is not in the global database: it was removed, or has not finished joining")]
    NotShared(String),
    /// One side's clock is outside the validity of the other's certificate.
    #[error("the certificate has expired or is not valid yet; check the clocks and the agents of both hosts")]
    Expired,
    /// The client's and the server's ranges of versions do not overlap.
    #[error(
        "there is no common protocol version: the client speaks {0:?} and the server {1:?}; upgrade the older host"
    )]
    NoCommonVersion(RangeInclusive<u32>, RangeInclusive<u32>),
    /// The connection has reached another service than the client requested.
    #[error("the connection has reached another service than the one requested")]
    Misrouted,
    /// The server's reason, as text, because a later release may have new ones.
    #[error("refused by the other host: {0}")]
    ByPeer(String),
}

impl From<Refusal> for io::Error {
    fn from(refusal: Refusal) -> io::Error {
        io::Error::new(io::ErrorKind::PermissionDenied, refusal)
    }
}

/// Turns a failed verification, or the peer's alert about one, into a [`Refusal`].
pub(crate) fn explain(error: io::Error) -> io::Error {
    use CertificateError::{ExpiredContext, NotValidForNameContext, NotValidYetContext, UnknownIssuer};
    use rustls::Error::{AlertReceived, InvalidCertificate};
    let refusal = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(InvalidCertificate(UnknownIssuer) | AlertReceived(AlertDescription::UnknownCA)) => Refusal::OtherCluster,
        Some(
            InvalidCertificate(ExpiredContext { .. } | NotValidYetContext { .. })
            | AlertReceived(AlertDescription::CertificateExpired),
        ) => Refusal::Expired,
        Some(InvalidCertificate(NotValidForNameContext { .. }) | AlertReceived(AlertDescription::BadCertificate)) => {
            Refusal::WrongName
        }
        _ => return error,
    };
    refusal.into()
}

/// Logs why an incoming connection has failed, at a bounded rate. A client that leaves or stays silent is not worth a warning.
pub fn log_failure(source: IpAddr, error: &io::Error) {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, TimedOut, UnexpectedEof};
    static LOGGED_AT: Mutex<Option<Instant>> = Mutex::new(None);
    let mut logged_at = LOGGED_AT.lock().unwrap_or_else(PoisonError::into_inner);
    let is_routine = matches!(error.kind(), BrokenPipe | ConnectionReset | TimedOut | UnexpectedEof);
    if is_routine || logged_at.is_some_and(|at| at.elapsed() < LOG_INTERVAL) {
        tracing::debug!(%source, %error, "host.refuse");
    } else {
        *logged_at = Some(Instant::now());
        tracing::warn!(%source, %error, "host.refuse");
    }
}
