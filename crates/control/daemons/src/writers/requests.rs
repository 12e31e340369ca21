//! Answers the requests of the other writers, and those of clones and backups.

use std::io;
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use compute::pin::Pin;
use compute_mariadb::galera::{Credential, Donor};
use daemon_clients::writers::{REPLY_TIMEOUT, Request};
use local_requests::Limits;
use planner::writers::Point;
use planner::writers::policy::Phase;
use serde::{Deserialize, Serialize};
use serde_json::{Value, to_value};
use tokio::io::BufReader;
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use super::member::Member;

const CONNECTIONS_MAX: usize = 24;
const REQUEST_BYTES_MAX: u64 = 256;

/// All that a writer needs to join.
#[derive(Serialize, Deserialize)]
pub(super) struct Cut {
    pub(super) point: Point,
    pub(super) donor: Donor,
    pub(super) credential: Credential,
}

pub(super) async fn serve(member: Rc<Member>, listener: UnixListener) {
    let answer = |stream| {
        let member = member.clone();
        async move { timeout(REPLY_TIMEOUT, answer(&member, stream)).await? }
    };
    local_requests::serve(
        listener,
        CONNECTIONS_MAX,
        answer,
        |error| tracing::debug!(%error, "writers.answer"),
    )
    .await;
}

async fn answer(member: &Member, mut stream: UnixStream) -> io::Result<()> {
    let request = local_requests::receive(
        &mut BufReader::new(&mut stream),
        Limits::new(REQUEST_BYTES_MAX, REPLY_TIMEOUT),
    )
    .await?;
    let reply = carry_out(member, request).await.map_err(|error| format!("{error:#}"));
    local_requests::send(&mut stream, &reply, REPLY_TIMEOUT).await
}

async fn carry_out(member: &Member, request: Request) -> Result<Value> {
    let before = member.report.borrow().clone();
    let is_meant = match request {
        Request::Report => return Ok(to_value(before)?),
        Request::CatchUp(epoch) => before.epoch == Some(epoch),
        Request::Cut(term) => before.term == term,
    };
    let epoch = before
        .epoch
        .filter(|_| is_meant && before.phase == Phase::Serving)
        .context("it no longer serves")?;
    member
        .server
        .catch_up()
        .await
        .context("it has no contact with the other writers")?;
    let reply = match request {
        Request::Cut(_) => to_value(cut(member, epoch).await?)?,
        _ => Value::Null,
    };
    let after = member.report.borrow();
    ensure!(
        (after.term, after.epoch) == (before.term, before.epoch),
        "it has changed meanwhile"
    );
    Ok(reply)
}

async fn cut(member: &Member, epoch: u64) -> Result<Cut> {
    let (position, _held) = member.server.hold().await.context("pause its server")?;
    let lsn = Pin::take(&member.effects.layout.feed_socket(&member.writer.name))
        .await?
        .durable
        .raw();
    let (own, start) = member
        .assignment
        .borrow()
        .clone()
        .zip(member.start.borrow().clone())
        .context("its server has ended")?;
    Ok(Cut {
        point: Point {
            volume: own.volume,
            epoch,
            lsn,
        },
        donor: Donor {
            name: start.name,
            address: (start.address.host, start.address.port).into(),
            position,
        },
        credential: start.credential,
    })
}
