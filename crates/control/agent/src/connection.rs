//! One connection to the agent's socket, which carries one request and its reply.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use cluster_config::agent_protocol::{AgentRequest, Envelope, Reply};
use control_api::error;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::OwnedSemaphorePermit;

use crate::{Agent, ORDER_BYTES_MAX, ORDERS_MAX, peers, routing};

/// How long a command may take to say what is wanted.
const ORDER_LIMIT: Duration = Duration::from_secs(5);

/// Without a `place`, the agent is at its limit of requests.
pub(crate) async fn answer(
    stream: UnixStream,
    agent: &Rc<RefCell<Agent>>,
    place: Option<OwnedSemaphorePermit>,
) -> Result<()> {
    let (reader, mut writer) = stream.into_split();
    let mut line = String::new();
    let mut reader = BufReader::new(reader.take(ORDER_BYTES_MAX));
    tokio::time::timeout(ORDER_LIMIT, reader.read_line(&mut line)).await??;
    let answer = match serde_json::from_str::<Envelope>(&line) {
        // The other hosts' agents stay connected, and must be answered however busy this one is.
        Ok(Envelope {
            request: AgentRequest::Reports,
            ..
        }) => {
            drop(place);
            return peers::serve(agent, reader.into_inner().into_inner(), writer).await;
        }
        _ if place.is_none() => Reply::Error(error!(Busy, "the agent is carrying out {ORDERS_MAX} requests";
            "wait until one is done, and try again")),
        Ok(envelope) => {
            let outcome = routing::carry_out(agent, envelope).await;
            outcome.map_or_else(|error| Reply::Error(error.into()), Reply::Done)
        }
        // The parser's message may quote a secret.
        Err(_) => Reply::Error(error!(Unsupported, "the agent does not understand the request";
            "it may belong to another release: run `borealis down`, then `borealis up`")),
    };
    let mut text = serde_json::to_vec(&answer)?;
    text.push(b'\n');
    writer.write_all(&text).await?;
    Ok(())
}
