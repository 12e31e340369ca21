//! `GET /metrics`: the one Prometheus target for all daemons. Its user name and password are the ID and the secret of an access key.

use std::sync::{Arc, Mutex};

use anyhow::Result;
use api_service::Host;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use cluster_records::access_keys::{self, AccessKey};

use crate::{authorization, metrics};

const TEXT_FORMAT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The keys as of the last scrape. Metrics are needed most while the metadata store is unavailable.
#[derive(Default)]
struct KnownKeys(Mutex<Option<Vec<AccessKey>>>);

pub(crate) async fn scrape(State(host): State<Arc<Host>>, headers: HeaderMap) -> Response {
    let answered = tokio::task::spawn_blocking(move || answer(&host, &headers)).await;
    answered.map_err(anyhow::Error::from).flatten().unwrap_or_else(|error| {
        tracing::warn!("scrape.failed: {error:#}");
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "`borealis logs api` shows the error.\n",
        )
            .into_response()
    })
}

fn answer(host: &Host, headers: &HeaderMap) -> Result<Response> {
    if let Some((id, secret)) = credentials(headers)
        && keys(host)?
            .iter()
            .any(|key| key.id == id && key.has_secret(&secret) && authorization::may_scrape(&key.limits))
    {
        return Ok((
            [(header::CONTENT_TYPE, TEXT_FORMAT)],
            monitoring::exposition(&host.home)?,
        )
            .into_response());
    }
    metrics::DENIED.increment();
    let challenge = [(header::WWW_AUTHENTICATE, "Basic realm=\"Borealis\"")];
    Ok((
        StatusCode::UNAUTHORIZED,
        challenge,
        "Use the ID and the secret of an access key that may read all metrics.\n",
    )
        .into_response())
}

fn keys(host: &Host) -> Result<Vec<AccessKey>> {
    let (current, known) = (access_keys::list(&host.home), host.state::<KnownKeys>());
    let mut known = known.0.lock().expect("a panic ends the process");
    match current {
        Ok(keys) => Ok(known.insert(keys).clone()),
        Err(error) => known.clone().ok_or(error),
    }
}

fn credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let encoded = headers
        .get(header::AUTHORIZATION)?
        .to_str()
        .ok()?
        .strip_prefix("Basic ")?;
    let text = String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok()?;
    text.split_once(':')
        .map(|(id, secret)| (id.to_owned(), secret.to_owned()))
}
