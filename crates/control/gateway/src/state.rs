//! The state that the gateway's tasks share, and its reconciliation with the routing table.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::rc::Rc;

use anyhow::{Context, Result};
use host_link::{HostLink, Pending};
use tokio::sync::Semaphore;

use crate::config::{FOREIGN_MAX, HANDSHAKES_MAX, JOINS_MAX};
use crate::forward::Forward;
use crate::peer::Peer;
use crate::routes::Routes;

pub(crate) struct Gateway {
    pub(crate) link: HostLink,
    pub(crate) join_socket: PathBuf,
    pub(crate) routes: RefCell<Routes>,
    pub(crate) peers: RefCell<BTreeMap<String, Rc<Peer>>>,
    pub(crate) handshakes: RefCell<Pending>,
    pub(crate) joins: RefCell<Pending>,
    /// Limits the relayed connections of other regions.
    pub(crate) foreign: Semaphore,
    forwards: RefCell<BTreeMap<PathBuf, Forward>>,
}

impl Gateway {
    pub(crate) fn new(link: HostLink, join_socket: PathBuf) -> Gateway {
        Gateway {
            link,
            join_socket,
            routes: RefCell::default(),
            peers: RefCell::default(),
            handshakes: Pending::new(HANDSHAKES_MAX).into(),
            joins: Pending::new(JOINS_MAX).into(),
            foreign: Semaphore::new(FOREIGN_MAX),
            forwards: RefCell::default(),
        }
    }

    /// Disconnects removed hosts, monitors new ones, and removes the sockets whose routes have changed.
    pub(crate) fn set_routes(&self, routes: Routes) {
        let previous = self.routes.take();
        self.forwards
            .borrow_mut()
            .retain(|path, _| routes.remote.get(path) == previous.remote.get(path));
        let mut peers = self.peers.borrow_mut();
        for host in previous.hosts.difference(&routes.hosts) {
            peers.remove(host).expect("each host has a peer").remove();
        }
        for host in routes.hosts.difference(&previous.hosts) {
            peers.insert(host.clone(), Peer::start(host, &self.link));
        }
        self.routes.replace(routes);
    }

    /// Creates the forwarded sockets that are missing. A failure does not affect the other sockets.
    pub(crate) fn bind_forwards(&self) -> Result<()> {
        let (mut forwards, mut result) = (self.forwards.borrow_mut(), Ok(()));
        forwards.retain(|_, forward| forward.is_bound());
        for (path, (host, target)) in &self.routes.borrow().remote {
            if forwards.contains_key(path) {
                continue;
            }
            match Forward::bind(path, self.peers.borrow()[host].clone(), target.clone()) {
                Ok(forward) => drop(forwards.insert(path.clone(), forward)),
                // The cluster's folder is being created or removed.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => result = Err(error).with_context(|| format!("listen on {}", path.display())),
            }
        }
        result
    }
}
