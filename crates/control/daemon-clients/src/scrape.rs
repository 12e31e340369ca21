//! Reads the Prometheus metrics of this host's daemons.
//!
//! Sending and receiving are separate steps, so that one thread can wait for many daemons at once.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use cluster_records::layout::{Cluster, Layout};
use supervision::Process;

/// A loopback connection is established at once, unless the listener's backlog is full.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(100);
const RESPONSE_BYTES_MAX: u64 = 8 << 20;

/// A request whose response has not been read yet.
pub struct PendingScrape(TcpStream);

/// One daemon's metrics in Prometheus's text format.
pub struct Scrape(pub String);

impl PendingScrape {
    /// Sends the request, unless the daemon is not running or is frozen.
    pub fn send(layout: &Layout, cluster: &Cluster, daemon: &str) -> io::Result<PendingScrape> {
        let process = Process::from_file(&layout.pid_file(daemon), layout.directory());
        let can_answer = process.is_some_and(|process| !process.is_stopped());
        let address = cluster
            .metrics
            .get(daemon)
            .filter(|_| can_answer)
            .ok_or(ErrorKind::NotConnected)?;
        let mut stream = TcpStream::connect_timeout(&address.parse().map_err(io::Error::other)?, CONNECT_TIMEOUT)?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        Ok(PendingScrape(stream))
    }

    /// Reads the response. One that has already arrived is also read after the deadline.
    pub fn receive(self, deadline: Instant) -> io::Result<Scrape> {
        let remaining = deadline.saturating_duration_since(Instant::now());
        self.0.set_read_timeout(Some(remaining.max(Duration::from_millis(1))))?;
        let mut response = String::with_capacity(32 << 10);
        self.0.take(RESPONSE_BYTES_MAX).read_to_string(&mut response)?;
        match response.split_once("\r\n\r\n") {
            Some((head, body)) if head.split(' ').nth(1) == Some("200") && body.ends_with('\n') => {
                Ok(Scrape(body.to_owned()))
            }
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }
}

impl Scrape {
    /// The values of a metric, or of one series such as `volume_quorum{kind="write"}`.
    pub fn values(&self, name: &str) -> impl Iterator<Item = f64> {
        let rests = self.0.lines().filter_map(move |line| line.strip_prefix(name));
        rests
            .filter(|rest| rest.starts_with([' ', '{']))
            .filter_map(|rest| rest.rsplit_once(' ')?.1.parse().ok())
    }

    /// The first of them.
    pub fn value(&self, name: &str) -> Option<f64> {
        self.values(name).next()
    }
}

#[cfg(test)]
mod tests {
    use super::Scrape;

    #[test]
    fn a_name_does_not_match_a_longer_one() {
        let scrape = Scrape("# HELP a 9\na_sum 0.5\na{k=\"x y\"} 1\na{k=\"z\"} 2\n".to_owned());
        assert_eq!(Vec::from_iter(scrape.values("a")), [1.0, 2.0]);
        assert_eq!((scrape.value("a{k=\"z\"}"), scrape.value("a_s")), (Some(2.0), None));
    }
}
