//! A client that tries the next host's endpoint whenever it loses its connection.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Error, Result};

use super::clients::{Connection, PORT};
use super::network::Network;

const STATEMENT_TIMEOUT: Duration = Duration::from_secs(20);
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// What such a client does.
pub(super) trait Work {
    fn is_stopped(&self) -> bool;

    /// Runs one transaction. An error ends the connection.
    fn step(&self, connection: &mut Connection) -> Result<()>;

    fn note_disconnection(&self, _: Error) {}
}

/// Works until it is stopped. `position` chooses the first endpoint. The clients spread over the hosts again whenever one is added.
pub(super) fn run(network: &Network, mut position: usize, work: &impl Work) {
    while !work.is_stopped() {
        if let Err(error) = run_session(network, position, work) {
            work.note_disconnection(error);
            position += 1;
            std::thread::sleep(RECONNECT_PAUSE);
        }
    }
}

fn run_session(network: &Network, position: usize, work: &impl Work) -> Result<()> {
    let known: Vec<IpAddr> = network.endpoints();
    let address = known[position.checked_rem(known.len()).context("no endpoint is running")?];
    let mut connection = (network.lan.account()?).connect((address, PORT).into(), STATEMENT_TIMEOUT)?;
    while !work.is_stopped() && network.endpoints().iter().all(|address| known.contains(address)) {
        work.step(&mut connection).with_context(|| format!("at {address}"))?;
    }
    Ok(())
}
