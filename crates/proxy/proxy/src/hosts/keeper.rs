//! Holds clients while their proxy restarts. It runs in another process of the host, and does not look into their state.
//!
//! A connection begins with the cluster's key and a byte. If a socket comes with that byte, the client's state follows. Otherwise the
//! keeper sends all clients of that cluster in the same form, and a zero.

use std::io::{self, ErrorKind};
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pg_session::layout::SHARED_STATE_BYTES;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixStream;
use tokio::time::{Instant, timeout};

use crate::lock::locked;

/// A client is closed if no proxy has collected it after this time.
const KEEP_TIMEOUT: Duration = Duration::from_secs(30);
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const SWEEP_PAUSE: Duration = Duration::from_secs(1);
const CLIENTS_MAX: usize = 100_000;

/// A client between two proxies.
pub(crate) struct Deposit {
    pub(crate) client: TcpStream,
    pub(crate) state: Vec<u8>,
}

struct Kept {
    cluster: Vec<u8>,
    since: Instant,
    deposit: Deposit,
}

/// Keeps the clients of all proxies of this host. Returns only if it cannot listen.
pub async fn serve(socket: &Path) -> io::Result<()> {
    let (listener, all) = (local_requests::listen(socket)?, Arc::<Mutex<Vec<Kept>>>::default());
    let mut sweeps = tokio::time::interval(SWEEP_PAUSE);
    loop {
        tokio::select! {
            _ = sweeps.tick() => locked(&all).retain(|kept| kept.since.elapsed() < KEEP_TIMEOUT),
            (stream, _) = local_requests::accept(|| listener.accept()) => drop(tokio::spawn(answer(stream, all.clone()))),
        }
    }
}

async fn answer(mut stream: UnixStream, all: Arc<Mutex<Vec<Kept>>>) {
    let exchange = async {
        let cluster = read_field(&mut stream).await?;
        let Some(deposit) = receive(&mut stream).await? else {
            let own: Vec<Kept> = locked(&all).extract_if(.., |kept| kept.cluster == cluster).collect();
            for kept in own {
                send(&mut stream, &kept.deposit).await?;
            }
            return stream.write_u8(0).await;
        };
        if CLIENTS_MAX <= locked(&all).len() {
            return Err(io::Error::other("too many clients are kept"));
        }
        locked(&all).push(Kept {
            cluster,
            since: Instant::now(),
            deposit,
        });
        stream.write_u8(0).await
    };
    if let Err(error) = in_time(exchange).await {
        tracing::warn!(%error, "keeper.exchange");
    }
}

/// Returns when the keeper has the client.
pub(crate) async fn deposit(socket: &Path, cluster: &str, deposit: &Deposit) -> io::Result<()> {
    in_time(async {
        let mut stream = UnixStream::connect(socket).await?;
        write_field(&mut stream, cluster.as_bytes()).await?;
        send(&mut stream, deposit).await?;
        stream.read_u8().await.map(drop)
    })
    .await
}

/// Passes each client that the previous proxy of this cluster has left to `take`.
pub(crate) async fn collect(socket: &Path, cluster: &str, mut take: impl FnMut(Deposit)) -> io::Result<()> {
    in_time(async {
        let mut stream = match UnixStream::connect(socket).await {
            // The whole host is starting.
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => return Ok(()),
            stream => stream?,
        };
        write_field(&mut stream, cluster.as_bytes()).await?;
        stream.write_u8(0).await?;
        while let Some(deposit) = receive(&mut stream).await? {
            take(deposit);
        }
        Ok(())
    })
    .await
}

async fn in_time(exchange: impl Future<Output = io::Result<()>>) -> io::Result<()> {
    timeout(EXCHANGE_TIMEOUT, exchange).await?
}

async fn send(stream: &mut UnixStream, deposit: &Deposit) -> io::Result<()> {
    let send = || Ok(file_passing::send(&*stream, &[1], &[deposit.client.as_fd()])?);
    stream.async_io(Interest::WRITABLE, send).await?;
    write_field(stream, &deposit.state).await
}

async fn receive(stream: &mut UnixStream) -> io::Result<Option<Deposit>> {
    let mut has_client = [0];
    let receive = || Ok(file_passing::receive(&*stream, &mut has_client)?);
    let (count, mut files) = stream.async_io(Interest::READABLE, receive).await?;
    match (count, has_client, files.pop()) {
        (1, [0], None) => Ok(None),
        (1, [1], Some(client)) => Ok(Some(Deposit {
            client: client.into(),
            state: read_field(stream).await?,
        })),
        _ => Err(io::Error::other("the client's socket did not arrive")),
    }
}

async fn write_field(stream: &mut UnixStream, field: &[u8]) -> io::Result<()> {
    stream.write_all(&pg_session::fields::join(&[field])).await
}

async fn read_field(stream: &mut UnixStream) -> io::Result<Vec<u8>> {
    let length = stream.read_u32_le().await? as usize;
    if SHARED_STATE_BYTES < length {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut field = vec![0; length];
    stream.read_exact(&mut field).await?;
    Ok(field)
}
