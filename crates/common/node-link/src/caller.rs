//! Who connects to storage nodes, and how it finds them.
//!
//! What is recorded of a volume names each copy's node together with the address that it had then. Ports change hands, and a
//! copied directory has others than its original has: a link asks for the node by its name, each time anew.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use host_link::{HostLink, Service, foreign_host};
use tokio::net::TcpStream;
use wire_format::frame::{PROTOCOL_VERSION, REGION_PROTOCOL_VERSION};

use crate::credentials::Credentials;
use crate::stream::Stream;
use crate::{handshake, keepalive};

/// Who a caller is, and where it looks nodes up.
#[derive(Clone, Debug)]
pub struct Caller {
    /// Who it is.
    pub credentials: Credentials,
    /// Where nodes listen.
    pub addresses: Addresses,
}

impl Caller {
    /// This caller, for the storage nodes of another region. `host_of` names a node's host within that region, such as `host-1`.
    pub fn for_region(
        &self,
        link: HostLink,
        region: &str,
        host_of: impl Fn(&str) -> Option<String> + Send + Sync + 'static,
    ) -> Caller {
        let region = region.to_owned();
        let mut addresses = Addresses::known_to(move |node| {
            let host = host_of(node).ok_or_else(|| io::Error::other(format!("the region {region} has no {node}")))?;
            Ok(Location::Remote(
                link.clone(),
                foreign_host(&region, &host),
                Distance::OtherRegion,
            ))
        });
        addresses.is_other_region = true;
        Caller {
            credentials: self.credentials.clone(),
            addresses,
        }
    }

    /// Connects to a node and greets it. `recorded` is the address that a volume's descriptor has for it.
    pub async fn connect(&self, node: &str, recorded: Option<&str>) -> io::Result<Stream> {
        Ok(self.connect_timed(node, recorded).await?.0)
    }

    /// The same, with the duration of one round trip and the node's distance.
    pub(crate) async fn connect_timed(
        &self,
        node: &str,
        recorded: Option<&str>,
    ) -> io::Result<(Stream, Duration, Distance)> {
        let address = match self.addresses.locate(node)? {
            Location::Recorded => recorded.ok_or(io::ErrorKind::NotFound)?.to_owned(),
            Location::Local(address) => address,
            Location::Remote(link, host, distance) => {
                let mut stream = link.dial(&host, &Service::Storage { node: node.to_owned() }).await?;
                let began = Instant::now();
                let version = match distance {
                    Distance::OtherRegion => REGION_PROTOCOL_VERSION,
                    _ => PROTOCOL_VERSION,
                };
                handshake::greet_remote(&mut stream, &self.credentials.name, version).await?;
                return Ok((Stream::Remote(stream), began.elapsed(), distance));
            }
        };
        let began = Instant::now();
        let mut stream = TcpStream::connect(address).await?;
        let round_trip = began.elapsed();
        keepalive::configure(&stream)?;
        handshake::greet(&mut stream, &self.credentials).await?;
        Ok((Stream::Local(stream), round_trip, Distance::SameHost))
    }
}

/// Where a storage node is.
#[derive(Debug)]
pub enum Location {
    /// Nothing is known beyond the address that was recorded for it.
    Recorded,
    /// It listens on this loopback address.
    Local(String),
    /// It runs on the host of this name.
    Remote(HostLink, String, Distance),
}

/// How far a storage node is from its caller. Nearer is less.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum Distance {
    /// It runs on the caller's host.
    #[default]
    SameHost,
    /// It runs on another host of the caller's zone.
    SameZone,
    /// It runs in another zone.
    OtherZone,
    /// It runs in another region.
    OtherRegion,
}

type Find = dyn Fn(&str) -> io::Result<Location> + Send + Sync;

/// Where storage nodes listen now, by their names.
#[derive(Clone, Default)]
pub struct Addresses {
    find: Option<Arc<Find>>,
    /// Links to another region have longer timeouts.
    pub(crate) is_other_region: bool,
}

impl Addresses {
    /// `find` knows the location of a node by its name. It is asked before every connection.
    pub fn known_to(find: impl Fn(&str) -> io::Result<Location> + Send + Sync + 'static) -> Addresses {
        Addresses {
            find: Some(Arc::new(find)),
            is_other_region: false,
        }
    }

    fn locate(&self, node: &str) -> io::Result<Location> {
        self.find.as_ref().map_or(Ok(Location::Recorded), |find| find(node))
    }
}

impl fmt::Debug for Addresses {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(if self.find.is_some() {
            "known by name"
        } else {
            "as recorded"
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_known_now_wins_over_what_was_recorded() {
        assert!(matches!(
            Addresses::default().locate("storage-1"),
            Ok(Location::Recorded)
        ));
        let moved = Addresses::known_to(|_| Ok(Location::Local("127.0.0.1:2".to_owned())));
        assert!(matches!(moved.locate("storage-1"), Ok(Location::Local(address)) if address == "127.0.0.1:2"));
    }
}
