//! The API process, which serves the AWS APIs and the console over HTTPS.
//!
//! One thread serves the connections. Handlers and typed operations block, and run on a pool of threads.
//!
//! Invariants:
//! - No commit, read or login needs this process.
//! - No input is decoded before its request is authenticated and authorized, and no parameter of a request is logged.

mod audit;
mod authorization;
mod aws;
mod background;
mod body;
mod certificate;
pub mod config;
mod connections;
mod memory;
pub mod metrics;
mod origin;
mod prometheus;
pub mod services;
mod sockets;
mod sts;

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Result;
use api_service::{Account, Host};
use axum::Router;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::routing::get;
use cluster_config::agent_settings::AgentConfig;
use cluster_records::layout::Layout;
use control_api::Service;

use origin::HostNames;
use sockets::Sockets;

/// A directory has no accounts, so every ARN has the ID that AWS's manuals use in examples.
const ACCOUNT_ID: &str = "123456789012";

/// The API process of a directory.
pub fn daemon(home: Layout, operations: Box<dyn Service + Send + Sync>) -> daemons::ServeApi {
    Box::new(|metrics_address| Box::pin(serve(home, operations, metrics_address)))
}

async fn serve(
    home: Layout,
    operations: Box<dyn Service + Send + Sync>,
    metrics_address: Option<SocketAddr>,
) -> Result<!> {
    // Nothing would notice that a background thread has ended. The agent restarts the process instead.
    telemetry::end_on_panic();
    let region = AgentConfig::load(&home)?.api_region;
    let account = Account {
        id: ACCOUNT_ID.to_owned(),
        home_region: region.clone(),
        region,
    };
    let sockets = Sockets::bind(&home)?;
    let host = Host::new(home, account, operations);
    background::start(&host)?;
    sockets.address.store(&host.home)?;
    tracing::info!(url = sockets.address.url, "api.listen");
    connections::start(&host.home, sockets, router(&host)?)?;
    telemetry::metrics::serve(metrics_address, metrics::API, |_| {}).await
}

fn router(host: &Arc<Host>) -> Result<Router> {
    let names = Arc::new(HostNames::of(&host.home.network()?)?);
    Ok(Router::new()
        .route("/metrics", get(prometheus::scrape))
        .fallback(aws::respond)
        .with_state(Arc::clone(host))
        .merge(console::router(host).layer(from_fn(body::limit_for_console)))
        .layer(from_fn_with_state(names, origin::check)))
}
