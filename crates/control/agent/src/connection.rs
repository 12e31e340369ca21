//! A connection to the agent's socket carries one request and its reply, each as a line of JSON.

use std::time::Duration;

use anyhow::Result;
use cluster_config::agent_protocol::Reply;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

/// The longest request that is read.
pub const ORDER_BYTES_MAX: u64 = 20 << 20;
/// How long a command may take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn read_request(reader: &mut OwnedReadHalf) -> Result<String> {
    let (mut reader, mut line) = (BufReader::new(reader.take(ORDER_BYTES_MAX)), String::new());
    tokio::time::timeout(REQUEST_TIMEOUT, reader.read_line(&mut line)).await??;
    Ok(line)
}

pub(crate) async fn write_reply(mut writer: OwnedWriteHalf, reply: &Reply) -> Result<()> {
    let mut line = serde_json::to_vec(reply)?;
    line.push(b'\n');
    Ok(writer.write_all(&line).await?)
}
