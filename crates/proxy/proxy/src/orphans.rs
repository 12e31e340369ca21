//! Collects the clients that an earlier proxy has left with the keeper, or with the MariaDB servers of this host.

use std::io::{self, ErrorKind};
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use innodb_messages::socket::{CLIENTS, NEXT_ORPHAN};
use innodb_session::layout::VERSION;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixStream;
use tokio::task::JoinSet;

use crate::access::Access;
use crate::hosts::keeper;
use crate::hosts::peers::{Arrival, Peers};
use crate::mysql_file::MysqlFile;
use crate::shutdown::Shutdown;

/// Returns when the library in an instance's folder is ready, and whether it takes a shared file.
pub(crate) async fn call_library(folder: &Path) -> io::Result<(UnixStream, bool)> {
    let mut line = UnixStream::connect(folder.join(CLIENTS)).await?;
    server_user::verify_peer(&line)?;
    let version = line.read_u8().await?;
    Ok((line, version == VERSION))
}

/// Goes on with the clients that the previous proxy has left with the keeper.
pub(crate) async fn collect_from_keeper(peers: Arc<Peers>, access: Arc<Access>, shutdown: Arc<Shutdown>) {
    if !peers.have_keeper() {
        return;
    }
    let mut deliveries = JoinSet::new();
    let take = |deposit: keeper::Deposit| {
        let (peers, access) = (peers.clone(), access.clone());
        deliveries.spawn(async move {
            peers
                .deliver(
                    access.endpoint_at(deposit.client.local_addr()?)?,
                    Arrival::Kept(deposit),
                )
                .await
        });
    };
    let collected = keeper::collect(&peers.network.keeper_socket, &shutdown.cluster, take).await;
    if let Some(error) = deliveries
        .join_all()
        .await
        .into_iter()
        .chain([collected])
        .find_map(Result::err)
    {
        tracing::warn!(%error, "proxy.start: some clients of the previous proxy are lost");
    }
}

pub(crate) async fn collect_from_servers(instances: PathBuf, peers: Arc<Peers>, access: Arc<Access>) {
    // A host without instances has no such folder.
    let folders = std::fs::read_dir(instances).into_iter().flatten().flatten();
    let mut tasks =
        JoinSet::from_iter(folders.map(|folder| collect_from(folder.path(), peers.clone(), access.clone())));
    while let Some(Ok(collected)) = tasks.join_next().await {
        match collected {
            Err(error)
                if !matches!(
                    error.kind(),
                    ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::ConnectionRefused
                ) =>
            {
                tracing::warn!(%error, "proxy.start: some clients of the previous proxy will end with their server");
            }
            _ => {}
        }
    }
}

async fn collect_from(folder: PathBuf, peers: Arc<Peers>, access: Arc<Access>) -> io::Result<()> {
    let (mut previous, mut deliveries) = ([0; 4], JoinSet::new());
    while let (mut line, true) = call_library(&folder).await? {
        line.write_all(&[&[NEXT_ORPHAN][..], &previous].concat()).await?;
        let (_, files) = line
            .async_io(Interest::READABLE, || Ok(file_passing::receive(&line, &mut previous)?))
            .await?;
        let Ok([client, file]) = <[OwnedFd; 2]>::try_from(files) else {
            break;
        };
        let (client, (file, key, instance)) = (TcpStream::from(client), MysqlFile::adopt(file)?);
        // A client of another host has no address here, and has ended with its relay.
        if let (Ok(address), true) = (client.local_addr(), folder.file_name() == Some(instance.name.as_ref())) {
            let (peers, port) = (peers.clone(), access.endpoint_at(address));
            deliveries.spawn(async move {
                peers
                    .deliver(
                        port?,
                        Arrival::Orphan {
                            client,
                            line,
                            file,
                            key,
                            instance,
                        },
                    )
                    .await
            });
        }
    }
    deliveries.join_all().await.into_iter().collect()
}
