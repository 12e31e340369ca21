//! The end of a node that is asked to end: its next start finds little to read.
//!
//! Nothing depends on it: everything acknowledged is on disk at any moment. A node that is killed, or is not done in time, reads
//! more of its journal when it starts, and that is all.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, oneshot};

use crate::node::Node;
use crate::work::Work;

/// How long it may take. The agent that stops a node kills it a little later.
const LIMIT: Duration = Duration::from_secs(4);

/// Ends the journal thread, which forgets what all copies have, and puts the store at rest.
pub(crate) async fn say(node: Arc<Node>, work: mpsc::Sender<Work>) {
    let began = Instant::now();
    let put_at_rest = async {
        let (done, last_group_commit) = oneshot::channel();
        work.send(Work::End { done })
            .await
            .map_err(|_| "its thread has ended")?;
        last_group_commit.await.map_err(|_| "it takes nothing more")?;
        let resting = tokio::task::spawn_blocking(move || node.store.put_at_rest());
        match resting.await {
            Ok(rested) => rested.map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        }
    };
    match tokio::time::timeout(LIMIT, put_at_rest).await {
        Ok(Ok(())) => tracing::info!(took = ?began.elapsed(), "node.end: the next start has little to read"),
        Ok(Err(error)) => tracing::warn!(%error, "node.end: the next start reads the whole journal"),
        Err(_) => tracing::warn!("node.end: not done in time, the next start reads the whole journal"),
    }
}
