//! Finds the session that a cancel request is meant for, on this host or on another one.

use std::collections::HashSet;
use std::time::Duration;

use metadata_store::message::Instance;

use super::Endpoint;
use crate::startup::Startup;

/// How long one instance may take for a request to cancel a query.
const CANCEL_LIMIT: Duration = Duration::from_secs(1);

impl Endpoint {
    /// Carries out a cancel request. `false`: its key belongs to no client that the endpoint has attached.
    pub(super) async fn cancel_pooled(&self, request: &Startup) -> bool {
        match request.cancel_key() {
            Some(key) => self.handovers.pooled_sessions.cancel(key).await,
            None => false,
        }
    }

    /// Sends a cancel request to every instance that may have the session. The others ignore it.
    pub(super) async fn broadcast_cancel(&self, request: &Startup) {
        tokio::join!(
            self.cancel_on_instances(request),
            self.peers.cancel(self.port, request.message())
        );
    }

    /// The same for the instances of this host.
    pub(super) async fn cancel_on_instances(&self, request: &Startup) {
        let instances: HashSet<Instance> = match &self.spread {
            Some(spread) => spread.available().into_iter().chain(self.postmasters.known()).collect(),
            None => self.writer.borrow().iter().cloned().collect(),
        };
        for instance in instances
            .into_iter()
            .filter(|instance| self.peers.host_of(instance).is_none())
        {
            let asked = tokio::time::timeout(CANCEL_LIMIT, self.ask(request, &instance, None)).await;
            if !matches!(asked, Ok(Ok(_))) {
                tracing::debug!(instance = %instance.name, "proxy.cancel: it does not answer");
            }
        }
    }
}
