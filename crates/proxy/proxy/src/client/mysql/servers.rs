//! Finds a server of the endpoint that takes a client of MariaDB.

use std::io;

use innodb_messages::socket::CATCH_UP;
use metadata_store::message::Instance;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use crate::awake::AwakeLock;
use crate::client::Endpoint;
use crate::client::forwarding::Remote;
use crate::client::routing::{LINE_LIMIT, RETRY_PAUSE_MAX, RETRY_PAUSE_MIN};
use crate::hosts::relay::Relayed;
use crate::orphans::call_library;

/// A server of this host, and the connection to its library.
pub(super) struct Local {
    pub(super) instance: Instance,
    pub(super) line: UnixStream,
    pub(super) keeps_sessions: bool,
    pub(super) _awake: AwakeLock,
}

pub(super) enum Ready {
    Local(Local),
    Remote(Box<Remote>),
}

impl Endpoint {
    /// Waits until an instance says that it takes a client. A session that `is_resumed` gets no reader that lacks what it has seen.
    pub(super) async fn ready_server(
        &self,
        relayed: Option<&Relayed>,
        mut preferred: Option<Instance>,
        is_resumed: bool,
    ) -> Ready {
        let (mut pause, mut first_in_line) = (RETRY_PAUSE_MIN, None);
        loop {
            let named = match (relayed, &self.spread) {
                (Some(relayed), _) => Some(relayed.instance.clone()),
                (None, Some(spread)) => preferred.take().or_else(|| spread.next()),
                (None, None) => self.writer.borrow().clone(),
            };
            if let Some(instance) = named {
                tokio::select! {
                    ready = self.ask_server(&instance, relayed.is_some(), is_resumed) => match ready {
                        Ok(ready) => return ready,
                        Err(error) => tracing::debug!(%error, writer = %instance.name, "proxy.hold"),
                    },
                    () = self.unfit(&instance), if relayed.is_none() => continue,
                }
            }
            self.demand.notify_one();
            // One client tries for all. It leaves the line only when it has a server, and the others then try at once.
            if first_in_line.is_none() {
                first_in_line = self.line.try_lock().ok();
            }
            if first_in_line.is_none() {
                drop(timeout(LINE_LIMIT, self.line.lock()).await);
            }
            sleep(pause).await;
            pause = (pause + pause / 32).min(RETRY_PAUSE_MAX);
        }
    }

    async fn ask_server(&self, instance: &Instance, is_relayed: bool, is_resumed: bool) -> io::Result<Ready> {
        if !is_relayed && self.peers.host_of(instance).is_some() {
            return self.open_tunnel(instance).await.map(Ready::Remote);
        }
        let (awake, folder) = (
            self.postmasters.keep_awake(instance)?,
            self.postmasters.folder(instance),
        );
        // Only a reader has this socket.
        let must_catch_up = || is_resumed && folder.join(CATCH_UP).exists();
        let has_caught_up = must_catch_up();
        if has_caught_up {
            UnixStream::connect(folder.join(CATCH_UP)).await?.read_u8().await?;
        }
        let (line, keeps_sessions) = call_library(&folder).await?;
        if !has_caught_up && must_catch_up() {
            return Err(io::Error::other("the reader has started meanwhile"));
        }
        Ok(Ready::Local(Local {
            instance: instance.clone(),
            line,
            keeps_sessions,
            _awake: awake,
        }))
    }
}
