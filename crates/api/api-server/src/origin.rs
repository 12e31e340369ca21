//! Refuses the requests that another web site has a browser send, directly or by rebinding its own DNS name to this host.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::Result;
use axum::extract::{Extension, Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use cluster_records::network::{Network, bracketed};

use crate::{audit, body, metrics};

/// The names under which this host may be addressed. Any port will do, because tunnels and containers map ports.
pub(crate) struct HostNames(Vec<String>);

pub(crate) async fn check(
    State(names): State<Arc<HostNames>>,
    Extension(client): Extension<IpAddr>,
    request: Request,
    next: Next,
) -> Response {
    let mut response = match names.admit(request.headers()) {
        Ok(()) => next.run(request).await,
        Err(reason) => {
            metrics::DENIED.increment();
            audit::record_refusal(client, None, "the request names another host or origin");
            body::discard(request.into_body()).await;
            (StatusCode::FORBIDDEN, reason).into_response()
        }
    };
    response
        .headers_mut()
        .insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

impl HostNames {
    pub(crate) fn of(network: &Network) -> Result<HostNames> {
        let own = network.names()?;
        let names = own.iter().chain(&network.endpoint_name).map(String::as_str);
        Ok(HostNames(
            names.chain(["localhost", "127.0.0.1", "::1"]).map(bracketed).collect(),
        ))
    }

    fn admit(&self, headers: &HeaderMap) -> Result<(), &'static str> {
        let authority = headers
            .get(header::HOST)
            .and_then(|host| Authority::try_from(host.as_bytes()).ok());
        let authority =
            authority.filter(|authority| self.0.iter().any(|name| name.eq_ignore_ascii_case(authority.host())));
        let authority =
            authority.ok_or("The Host header names another host. `borealis config set advertise` adds names.\n")?;
        let own = format!("https://{authority}");
        match headers
            .get_all(header::ORIGIN)
            .iter()
            .all(|origin| origin.as_bytes().eq_ignore_ascii_case(own.as_bytes()))
        {
            true => Ok(()),
            false => Err("Requests from other origins are refused.\n"),
        }
    }
}
