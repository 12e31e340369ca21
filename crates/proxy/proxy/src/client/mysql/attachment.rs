//! A client of MariaDB while a server of this host has its socket.
//!
//! Invariant: the session is read from its file only after the library has closed the line, or its process has exited.

use std::io;
use std::net::{Shutdown, TcpStream};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use innodb_messages::maintenance;
use innodb_messages::socket::{LOGIN_RULES, READ_ONLY};
use metadata_store::message::Instance;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixStream;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use wire_format::handover::CancelKey;

use super::servers::Local;
use crate::client::Endpoint;
use crate::hosts::relay::Relayed;
use crate::logins::PendingLogin;
use crate::metrics::CUT;
use crate::mysql_file::MysqlFile;
use crate::rebalancing::Placement;
use crate::sessions::{ClientSession, Entry, Sessions, Stay};

/// How long a replaced writer may take to return a session or to exit. A suspended one does neither.
const REPLACED_GRACE: Duration = Duration::from_secs(5);
const KILL_TIMEOUT: Duration = Duration::from_secs(2);

/// A session in the proxy's table, until this is dropped.
pub(super) struct Listed {
    pub(super) key: CancelKey,
    pub(super) relayed: Option<Arc<Relayed>>,
    pub(super) placement: Placement,
    sessions: Arc<Sessions>,
    wakeup: Arc<Notify>,
}

impl Listed {
    pub(super) fn change(&self, change: impl FnOnce(&mut Entry)) {
        self.sessions.change(self.key, change);
    }

    /// Cancel-safe.
    pub(super) async fn terminated(&self) {
        while self
            .sessions
            .change(self.key, Entry::take_interrupt)
            .flatten()
            .is_none()
        {
            self.wakeup.notified().await;
        }
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        self.sessions.remove(self.key);
        self.relayed.iter().for_each(|relayed| relayed.end_session());
    }
}

/// A socket that a server has or is about to get. What the client sends wakes nothing in the proxy.
pub(super) struct Attachment {
    pub(super) client: TcpStream,
    pub(super) server: Local,
    pub(super) file: MysqlFile,
}

impl Attachment {
    /// Disconnects the client, also from a suspended server.
    fn cut(&self) {
        // A socket that the client has closed cannot be shut down.
        drop(self.client.shutdown(Shutdown::Both));
    }

    /// Takes the socket back from a server that is done with it.
    pub(super) fn into_client(self) -> io::Result<tokio::net::TcpStream> {
        self.client.set_nonblocking(true)?;
        tokio::net::TcpStream::from_std(self.client)
    }
}

impl Endpoint {
    pub(super) fn list_mysql(
        &self,
        key: CancelKey,
        peer: io::Result<std::net::SocketAddr>,
        relayed: Option<&Arc<Relayed>>,
    ) -> Listed {
        let address = relayed.map(|relayed| relayed.connection.client).or(peer.ok());
        let sessions = self.handovers.pooled_sessions.clone();
        let wakeup = sessions.insert(
            key,
            ClientSession {
                address,
                ..ClientSession::default()
            },
            None,
        );
        Listed {
            key,
            relayed: relayed.cloned(),
            placement: Placement::default(),
            sessions,
            wakeup,
        }
    }

    /// Gives the server the client. `false`: it has dropped the client unseen.
    pub(super) async fn hand_over(&self, attachment: &mut Attachment, kind: u8) -> io::Result<bool> {
        let Attachment { client, server, file } = attachment;
        if self.spread.is_some() {
            file.note_custom_endpoint()?;
        }
        let (files, line) = (
            &[client.as_fd(), file.as_fd()][..=usize::from(server.keeps_sessions)],
            &mut server.line,
        );
        let kind = if self.is_read_only() { kind | READ_ONLY } else { kind };
        let is_taken = async {
            if let Some(rules) = self.rules().map(|rules| rules.encode()) {
                let message = [
                    &[LOGIN_RULES][..],
                    &(rules.len() as u32).to_le_bytes(),
                    rules.as_bytes(),
                ]
                .concat();
                if line.write_all(&message).await.is_err() {
                    return false;
                }
            }
            let send = || Ok(file_passing::send(&*line, &[kind], files)?);
            line.async_io(Interest::WRITABLE, send).await.is_ok() && line.read_u8().await.is_ok()
        };
        tokio::select! {
            is_taken = is_taken => return Ok(is_taken),
            () = self.outlived(&server.instance, file) => attachment.cut(),
        }
        Err(io::Error::other("the writer was replaced"))
    }

    /// Waits until the server is done with the client. `false`: the client was cut instead.
    pub(super) async fn watch_attached(
        &self,
        attachment: &mut Attachment,
        listed: &mut Listed,
        login: Option<&PendingLogin>,
    ) -> io::Result<bool> {
        let Attachment {
            server:
                Local {
                    instance,
                    line,
                    keeps_sessions,
                    ..
                },
            file,
            ..
        } = attachment;
        listed.placement = self.place(instance, listed.relayed.as_ref());
        listed.change(|entry| {
            entry.client.instance.clone_from(&instance.name);
            entry.set_backend(None, Some(Stay::Mysql(file.clone())));
        });
        let _safe = listed.relayed.is_none().then(|| self.shutdown.count_safe());
        let (mut from_server, mut to_server) = line.split();
        let is_done = async {
            while from_server.read_u8().await.is_ok() {
                login.into_iter().for_each(PendingLogin::finish);
            }
        };
        let recalling = async {
            self.should_move(instance, listed).await;
            file.set_recalled(true)?;
            to_server.shutdown().await
        };
        let is_terminated = tokio::select! {
            biased;
            () = is_done => return Ok(true),
            Err(error) = recalling, if *keeps_sessions => return Err(error),
            () = self.outlived(instance, file) => false,
            () = listed.terminated() => true,
        };
        attachment.cut();
        if is_terminated && attachment.server.keeps_sessions {
            timeout(KILL_TIMEOUT, self.kill_connection(attachment)).await??;
        }
        Ok(false)
    }

    /// Ends a statement that is running, which does not notice that its client is gone.
    async fn kill_connection(&self, Attachment { server, file, .. }: &mut Attachment) -> io::Result<()> {
        let mut stream =
            UnixStream::connect(self.postmasters.folder(&server.instance).join(maintenance::SOCKET)).await?;
        server_user::verify_peer(&stream)?;
        stream
            .write_all(format!("KILL CONNECTION {}", file.head()?.connection_id).as_bytes())
            .await?;
        stream.shutdown().await?;
        // The statement fails if the session has ended by itself. Either way the line ends.
        tokio::io::copy(&mut stream.chain(&mut server.line), &mut tokio::io::sink())
            .await
            .map(drop)
    }

    /// Returns when the session should leave this instance at the end of its transaction.
    async fn should_move(&self, instance: &Instance, listed: &Listed) {
        let is_superseded = async {
            match &self.spread {
                Some(spread) => spread.superseded(instance).await,
                None => self.replaced(instance).await,
            }
        };
        match &listed.relayed {
            Some(relayed) => tokio::select! { () = is_superseded => {}, () = relayed.recalled() => {} },
            None => tokio::select! { () = is_superseded => {}, () = listed.placement.asked_to_move() => {} },
        }
    }

    /// Returns when a replaced writer has had its time to return the client.
    async fn outlived(&self, instance: &Instance, file: &MysqlFile) {
        self.replaced(instance).await;
        if file.head().ok().is_none_or(|head| head.is_followed()) {
            sleep(REPLACED_GRACE).await;
        }
        CUT.increment();
    }
}
