//! Brings the session of a MariaDB client from one server to the next, or closes the client with the reason.
//!
//! Idle sessions move at once, too. They then keep their place among `max_connections` and their `wait_timeout`, and survive the proxy.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use innodb_messages::socket::RESUMED_CLIENT;
use innodb_session::{DetachedSession, Fate, PinReason};
use metadata_store::message::Instance;
use pg_session::fields;
use pg_session::record::Ring;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use wire_format::handover::CancelKey;

use super::attachment::{Attachment, Listed};
use super::servers::{Local, Ready};
use crate::boxed::boxed;
use crate::client::Endpoint;
use crate::client::routing::RETRY_PAUSE_MAX;
use crate::hosts::keeper::Deposit;
use crate::hosts::link::unexpected;
use crate::hosts::mirror::Portable;
use crate::hosts::relay::Relayed;
use crate::logins::PendingLogin;
use crate::metrics::{CLOSED_MYSQL, HELD, KEPT, MOVED};
use crate::mysql_file::{MysqlFile, decode_key};

/// How long a client that is closed may take to read the reason. Closing earlier could reset the connection, and destroy it.
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(2);

/// A client that has logged in, and that no server has.
pub(super) struct Moving {
    client: TcpStream,
    session: DetachedSession,
    listed: Listed,
    /// When its request has waited long enough.
    deadline: Option<Instant>,
}

impl Endpoint {
    /// Continues with a client that the previous proxy has left with its server.
    pub(in crate::client) async fn adopt_mysql(
        &self,
        client: std::net::TcpStream,
        line: UnixStream,
        file: MysqlFile,
        key: CancelKey,
        instance: Instance,
    ) -> io::Result<()> {
        let listed = self.list_mysql(key, client.peer_addr(), None);
        let server = Local {
            _awake: self.postmasters.keep_awake(&instance)?,
            instance,
            line,
            keeps_sessions: true,
        };
        self.follow_mysql(
            self.take_from_server(Attachment { client, server, file }, listed, None)
                .await?,
        )
        .await
    }

    /// Continues with one that it has left with the keeper.
    pub(in crate::client) async fn collect_mysql(&self, Deposit { client, state }: Deposit) -> io::Result<()> {
        let [key, session] = fields::take(&mut &state[..]).ok_or_else(unexpected)?;
        let moving = self.moving(
            TcpStream::from_std(client)?,
            decode_key(key)?,
            DetachedSession::decode(session)?,
            None,
        );
        drop(state);
        self.follow_mysql(Some(moving)).await
    }

    /// Continues with the session of another host's client.
    pub(in crate::client) async fn resume_mysql(
        &self,
        socket: TcpStream,
        relayed: &Arc<Relayed>,
        key: CancelKey,
        session: DetachedSession,
    ) -> io::Result<()> {
        relayed.begin_mysql(key, session.positions());
        self.follow_mysql(Some(self.moving(socket, key, session, Some(relayed))))
            .await
    }

    pub(super) fn moving(
        &self,
        client: TcpStream,
        key: CancelKey,
        session: DetachedSession,
        relayed: Option<&Arc<Relayed>>,
    ) -> Moving {
        Moving {
            listed: self.list_mysql(key, client.peer_addr(), relayed),
            client,
            session,
            deadline: None,
        }
    }

    /// Waits until the server is done with a client. `None`: the session has ended.
    pub(super) async fn take_from_server(
        &self,
        mut attachment: Attachment,
        mut listed: Listed,
        login: Option<&PendingLogin>,
    ) -> io::Result<Option<Moving>> {
        if !self.watch_attached(&mut attachment, &mut listed, login).await? {
            return Ok(None);
        }
        let session = attachment.file.pack()?;
        if session.fate() == Fate::Over {
            return Ok(None);
        }
        Ok(Some(Moving {
            client: attachment.into_client()?,
            session,
            listed,
            deadline: None,
        }))
    }

    /// Serves a session until it ends, or goes to another proxy.
    pub(super) async fn follow_mysql(&self, mut next: Option<Moving>) -> io::Result<()> {
        while let Some(moving) = next {
            let moves_count = moving.session.head().moves_count;
            next = match moving.session.fate() {
                Fate::Over => None,
                Fate::Closed(reason) => boxed(moving.close_pinned(reason)).await?,
                Fate::Continues => boxed(self.move_once(moving)).await?,
            };
            match &mut next {
                Some(moving) if moving.session.head().moves_count != moves_count => moving.deadline = None,
                // The server was not ready for it.
                Some(_) => sleep(RETRY_PAUSE_MAX).await,
                None => {}
            }
        }
        Ok(())
    }

    /// Finds a server, and returns when that one is done with the session.
    async fn move_once(&self, mut moving: Moving) -> io::Result<Option<Moving>> {
        let Moving {
            client,
            session,
            listed,
            deadline,
        } = &mut moving;
        listed.change(|entry| {
            entry.describe(session);
            entry.set_backend(None, None);
        });
        let (preferred, relayed, counted) = (listed.placement.choose(), listed.relayed.as_deref(), KEPT.hold());
        let is_overdue = async {
            if !session.is_waiting() && client.peek(&mut [0]).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof));
            }
            let _counted = HELD.hold();
            sleep_until(*deadline.get_or_insert(Instant::now() + self.hold)).await;
            Ok(())
        };
        let ready = tokio::select! {
            biased;
            () = listed.terminated() => return moving.close("an administrator has terminated the session").await,
            () = self.must_return(relayed) => return self.pass_to_proxy(moving).await,
            () = self.shutdown.begun() => return self.pass_to_proxy(moving).await,
            is_overdue = is_overdue => {
                is_overdue?;
                return moving.close(&self.why_overdue()).await;
            }
            ready = self.ready_server(relayed, preferred, true) => ready,
        };
        drop(counted);
        let deadline = moving.deadline;
        let next = match ready {
            Ready::Local(server) if server.keeps_sessions => self.restore_on(server, moving).await?,
            Ready::Local(server) => {
                // Its library serves one line at a time.
                drop(server);
                moving
                    .close("the session has ended with its server, because the next one does not restore sessions")
                    .await?
            }
            Ready::Remote(remote) => {
                let Moving {
                    mut client,
                    session,
                    listed,
                    ..
                } = moving;
                let (key, session) = (listed.key, Box::new(session));
                // The instance's proxy lists the session.
                drop(listed);
                match boxed(self.forward(&mut client, Portable::Mysql { key, session }, *remote)).await? {
                    Some(Portable::Mysql { key, session }) => Some(self.moving(client, key, *session, None)),
                    _ => None,
                }
            }
        };
        Ok(next.map(|moving| Moving { deadline, ..moving }))
    }

    fn why_overdue(&self) -> String {
        match self.spread.is_some() && !self.instances().is_empty() {
            true => {
                "no instance of this endpoint has caught up with the writer in time to continue the session".to_owned()
            }
            false => self.without_server().text,
        }
    }

    async fn restore_on(
        &self,
        server: Local,
        Moving {
            client,
            session,
            listed,
            ..
        }: Moving,
    ) -> io::Result<Option<Moving>> {
        let file = MysqlFile::new(&session, listed.key, &server.instance)?;
        drop(session);
        listed
            .relayed
            .iter()
            .for_each(|relayed| relayed.set_mysql_file(file.clone()));
        let mut attachment = Attachment {
            client: client.into_std()?,
            server,
            file,
        };
        if self.hand_over(&mut attachment, RESUMED_CLIENT).await? {
            MOVED.increment();
        }
        self.take_from_server(attachment, listed, None).await
    }

    /// Returns a session to the proxy of its client's host, or leaves it for this proxy's successor.
    async fn pass_to_proxy(
        &self,
        Moving {
            client,
            session,
            listed,
            ..
        }: Moving,
    ) -> io::Result<Option<Moving>> {
        if let Some(relayed) = &listed.relayed {
            relayed.give_back(session.encode());
            return Ok(None);
        }
        let deposit = Deposit {
            client: client.into_std()?,
            state: fields::join(&[&listed.key.to_le_bytes(), &session.encode()]),
        };
        self.deposit(&deposit).await.map(|()| None)
    }
}

impl Moving {
    async fn close_pinned(self, reason: PinReason) -> io::Result<Option<Moving>> {
        CLOSED_MYSQL.add(reason as usize, 1);
        let (description, id) = (self.session.description(), self.session.head().connection_id);
        tracing::info!(id, user = ?description.user, reason = reason.name(), "proxy.close");
        let separator = if description.failure.is_empty() { "" } else { ": " };
        self.close(&format!(
            "the session has ended with its server, because {}{separator}{}",
            reason.text(),
            description.failure
        ))
        .await
    }

    async fn close(self, reason: &str) -> io::Result<Option<Moving>> {
        let Moving {
            mut client,
            session,
            listed,
            ..
        } = self;
        let is_relayed = listed.relayed.is_some();
        drop(listed);
        let closing = async {
            client.write_all(&session.farewell::<Ring>(reason)?).await?;
            client.shutdown().await?;
            if !is_relayed {
                tokio::io::copy(&mut client, &mut tokio::io::sink()).await?;
            }
            Ok(None)
        };
        timeout(FAREWELL_TIMEOUT, closing).await?
    }
}
