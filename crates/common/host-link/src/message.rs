//! Short JSON messages, each preceded by its length.

use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

pub(crate) const BYTES_MAX: usize = 1024;

/// Sends a message and flushes the stream.
pub async fn write(stream: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&encode(message)?).await?;
    stream.flush().await
}

/// Reads one message, and no byte beyond it.
pub async fn read<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    let length = usize::from(stream.read_u16_le().await?);
    check_length(length)?;
    let mut text = vec![0; length];
    stream.read_exact(&mut text).await?;
    Ok(serde_json::from_slice(&text)?)
}

pub(crate) fn encode(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let text = serde_json::to_vec(message)?;
    check_length(text.len())?;
    Ok([&(text.len() as u16).to_le_bytes()[..], &text].concat())
}

fn check_length(length: usize) -> io::Result<()> {
    match length <= BYTES_MAX {
        true => Ok(()),
        false => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the message is too long for the protocol between hosts",
        )),
    }
}
