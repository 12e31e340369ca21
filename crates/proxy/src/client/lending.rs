//! A client is lent to a backend, taken back when that is gone, and lent to the next one.
//!
//! Invariant: at most one backend has a client. The endpoint takes it back only when the backend's process has ended, and kills one
//! that could wake up.

use std::io;
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::time::Duration;

use slate::Outlook;
use tokio::net::TcpStream;

use super::Endpoint;
use crate::backend::First;
use crate::handover::{Given, Rejoined, Wanted};
use crate::loan::{Borrower, Loan};
use crate::metrics::{CUT, HOLD_SECONDS, KEPT, MOVED, Reason, TIED, refused};
use crate::startup::{StartupError, fatal};

/// A new proxy kills no backend before it has had this long to ask who the writer is.
const REJOIN_GRACE: Duration = Duration::from_secs(1);
/// With this a client says goodbye.
const TERMINATE: u8 = b'X';

/// A client without a backend. If that is dropped, the proxy is ending, and tells the client so.
struct Kept {
    client: Option<TcpStream>,
    /// Whether the client stands between two messages.
    may_be_told: bool,
}

impl Kept {
    fn client(&self) -> &TcpStream {
        self.client.as_ref().expect("only what consumes it takes the client")
    }

    /// Closes the client with these whole messages. One that does not read gets none.
    fn close_with(&mut self, messages: &[u8]) {
        if let Some(client) = self.client.take().filter(|_| self.may_be_told)
            && let Err(error) = rustix::net::send(&client, messages, rustix::net::SendFlags::NOSIGNAL)
        {
            tracing::debug!(%error, "proxy.disconnect");
        }
    }

    fn close(&mut self, code: &str, text: &str) {
        self.close_with(&fatal(code, text));
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        self.close("57P01", "terminating connection due to administrator command");
    }
}

impl Endpoint {
    /// Goes on with a client that an earlier proxy has lent.
    pub(crate) async fn rejoin(&self, mut rejoined: Rejoined) -> Result<(), StartupError> {
        let loan = Loan::of_slate(rejoined.slate, &self.borrowers)?;
        // Either way the next step finds out whether it has ended.
        let _ = tokio::time::timeout(REJOIN_GRACE, rejoined.given.ended()).await;
        self.watch(rejoined.client, loan, rejoined.given).await
    }

    /// Serves a client that was given to this backend to its end, over as many backends as it takes.
    pub(super) async fn watch(
        &self,
        mut client: std::net::TcpStream,
        mut loan: Loan,
        mut given: Given,
    ) -> Result<(), StartupError> {
        loop {
            tokio::select! {
                () = given.ended() => {}
                () = self.replaced(&loan.borrower.instance) => {
                    if !loan.outlook()?.can_move() {
                        CUT.increment();
                        tracing::info!("proxy.cut: the writer was replaced");
                        // The backend has it, too: closing our end would cut nothing.
                        return Ok(client.shutdown(Shutdown::Both)?);
                    }
                    given.kill()?;
                    given.ended().await;
                }
            }
            let Some((kept, wanted)) = self.keep(TcpStream::from_std(client)?, &mut loan).await? else {
                return Ok(());
            };
            client = kept;
            given = wanted.give(&[client.as_fd(), loan.slate()]).await;
            MOVED.increment();
        }
    }

    /// Keeps a client whose backend is gone until it needs the next one, and finds that. `None`: the client is closed.
    async fn keep(
        &self,
        client: TcpStream,
        loan: &mut Loan,
    ) -> Result<Option<(std::net::TcpStream, Wanted)>, StartupError> {
        let (outlook, _counted) = (loan.outlook()?, KEPT.hold());
        let mut kept = Kept {
            client: Some(client),
            may_be_told: outlook.may_be_told(),
        };
        match outlook {
            Outlook::Over => return Ok(None),
            Outlook::Tied { tie, .. } => {
                TIED.add(tie as usize, 1);
                tracing::info!(reason = tie.reason(), "proxy.close: its session cannot move");
                kept.close(
                    "57P01",
                    &format!(
                        "borealis: the server has ended, and this session cannot move: it {}",
                        tie.reason()
                    ),
                );
                return Ok(None);
            }
            Outlook::Idle if !speaks(kept.client()).await? => {
                kept.may_be_told = false;
                return Ok(None);
            }
            Outlook::Idle | Outlook::Waiting { .. } => {}
        }
        let Some(routed) = self.hold(kept.client(), &loan.startup.returning(), None).await? else {
            refused(Reason::NoWriter);
            kept.close("57P03", self.without_server());
            return Ok(None);
        };
        HOLD_SECONDS.observe_duration(routed.held);
        match routed.first {
            First::Answered(error) => {
                kept.close_with(&error);
                Ok(None)
            }
            First::Wanted(wanted) => {
                loan.note(Borrower {
                    instance: routed.instance,
                    key: wanted.handover.key,
                })?;
                let client = kept.client.take().expect("it was not closed");
                Ok(Some((client.into_std()?, wanted)))
            }
        }
    }
}

/// Waits until an idle client says something; `false` if that is its goodbye.
async fn speaks(client: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(client.peek(&mut first).await? == 1 && first != [TERMINATE])
}
