//! Authenticates a request to an AWS API, and runs its action. The scope of the signature names the service.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use api_service::{Access, Call, Host, ResultMemory, errors};
use aws_protocol::signature::Claim;
use aws_protocol::{ApiError, Encoding, HttpRequest, HttpResponse, Input, Result, model};
use axum::body::{Body, HttpBody};
use axum::extract::{Extension, Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use cluster_config::agent_settings::USUAL_REGION;
use cluster_records::access_keys::{self, AccessKey};
use cluster_records::{identity, regions};
use control_api::time::Time;
use serde_json::Value;
use tokio::runtime::Handle;

use crate::config::BODY_BYTES_MAX;
use crate::memory::{self, RequestMemory, Reservation};
use crate::services::{self, Service};
use crate::{audit, authorization, body, metrics};

const REGION_BYTES_MAX: usize = 32;

/// One request whose headers have arrived.
struct Exchange<'a> {
    host: &'a Arc<Host>,
    client: IpAddr,
    request: HttpRequest<'a>,
    /// `None` if the request is not signed for a service that Borealis has.
    service: Option<&'static Service>,
    encoding: Encoding,
    id: String,
}

struct SignedBody {
    bytes: Vec<u8>,
    _memory: Reservation,
}

pub(crate) async fn respond(
    State(host): State<Arc<Host>>,
    Extension(client): Extension<IpAddr>,
    request: Request,
) -> Response {
    if request.method() == Method::GET && request.uri() == "/" {
        return Redirect::to("/console/").into_response();
    }
    let (began, (head, body)) = (Instant::now(), request.into_parts());
    let answered = tokio::task::spawn_blocking(move || answer(&host, client, &head, body)).await;
    metrics::REQUEST_SECONDS.observe_duration(began.elapsed());
    answered.map_err(anyhow::Error::from).flatten().unwrap_or_else(|error| {
        tracing::error!("request.failed: {error:#}");
        StatusCode::INTERNAL_SERVER_ERROR.into_response()
    })
}

fn answer(host: &Arc<Host>, client: IpAddr, head: &Parts, body: Body) -> anyhow::Result<Response> {
    let headers = head.headers.iter();
    let headers = Vec::from_iter(headers.filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?))));
    let request = HttpRequest {
        method: head.method.as_str(),
        path: head.uri.path(),
        query: head.uri.query().unwrap_or_default(),
        headers: &headers,
        body: &[],
    };
    let claim = Claim::of(&request);
    let is_claimed = |service: &&Service| {
        claim
            .as_ref()
            .is_ok_and(|claim| claim.scope.service == service.model.signing_name)
    };
    let service = services::ALL.iter().find(is_claimed);
    let encoding = Encoding::of(service.map_or(&model::RDS, |service| service.model), &request);
    let regional = claim
        .as_ref()
        .ok()
        .and_then(|claim| in_callers_region(host, claim.scope.region));
    let exchange = Exchange {
        host: regional.as_ref().unwrap_or(host),
        client,
        request,
        service,
        encoding,
        id: identity::new_id()?,
    };
    let result = exchange
        .authenticate(claim, body)
        .and_then(|(key, body)| exchange.run(&key, body));
    let HttpResponse { status, headers, body } = result.unwrap_or_else(|error| exchange.refusal(&error));
    let response = headers
        .into_iter()
        .fold(Response::builder(), |response, (name, value)| {
            response.header(name, value)
        });
    Ok(response.status(status).body(body.into())?)
}

/// Results name the region of the signature, unless the directory has a region of its own.
fn in_callers_region(host: &Host, region: &str) -> Option<Arc<Host>> {
    let is_name = (1..=REGION_BYTES_MAX).contains(&region.len())
        && region
            .bytes()
            .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    let has_own = host.account.region != USUAL_REGION || regions::file(&host.home).exists();
    (is_name && !has_own).then(|| host.in_region(region))
}

impl Exchange<'_> {
    /// Returns the key and the body that it has signed. A body is buffered only for a key that exists.
    fn authenticate(&self, claim: Result<Claim<'_>>, body: Body) -> Result<(AccessKey, SignedBody)> {
        let identified = claim.and_then(|claim| {
            let key = access_keys::find(&self.host.home, claim.key_id).map_err(errors::for_client)?;
            let unknown = || ApiError::new("InvalidClientTokenId", "The access key does not exist, or was revoked.");
            Ok((claim, key.ok_or_else(unknown)?))
        });
        let bytes_max = if identified.is_ok() { BODY_BYTES_MAX } else { 0 };
        let announced_bytes = body.size_hint().upper().map_or(usize::MAX, |bytes| bytes as usize);
        let memory = memory::for_body(announced_bytes.min(bytes_max));
        let body = Handle::current().block_on(body::read(body, if memory.is_ok() { bytes_max } else { 0 }));
        // An unknown key ID is not recorded, because a user may have swapped the ID and the secret.
        let identified = identified.inspect_err(|error| audit::record_refusal(self.client, None, error.code));
        let ((claim, key), _memory, bytes) = (identified?, memory?, body?);
        let verified = claim.verify(
            &HttpRequest {
                body: &bytes,
                ..self.request
            },
            &key.secret,
            Time::now().0,
        );
        verified.inspect_err(|error| audit::record_refusal(self.client, Some(&key.name), error.code))?;
        Ok((key, SignedBody { bytes, _memory }))
    }

    fn run(&self, key: &AccessKey, body: SignedBody) -> Result<HttpResponse> {
        let service = self.service.ok_or_else(|| {
            let names = Vec::from_iter(services::ALL.iter().map(|service| service.model.name)).join(", ");
            ApiError::new(
                "UnsupportedOperation",
                format!(
                    "Borealis offers only these services: {names}. Leave other resources out, or create them with another endpoint. \
                     StorageEncrypted needs no KMS key."
                ),
            )
        })?;
        let request = HttpRequest {
            body: &body.bytes,
            ..self.request
        };
        let outline = self.encoding.outline(&request)?;
        let (operation, action, mut input) = (
            outline.operation,
            service.action(outline.operation.name),
            outline.strings,
        );
        let memory = Arc::<RequestMemory>::default();
        let for_result = memory.for_result();
        let authorize =
            |input: &Value| authorization::check(&self.call(key, input, &for_result), service.model.name, &action);
        let admitted = authorize(&input).and_then(|()| {
            memory.reserve_input(outline.decoded_bytes)?;
            let authorized = std::mem::replace(&mut input, self.encoding.decode(&request)?.input);
            // A form can spell a parameter differently from its member.
            let mut members = input.as_object().into_iter().flatten();
            if members.any(|(name, value)| value.is_string() && authorized[name] != *value) {
                authorize(&input)?;
            }
            Ok(())
        });
        drop(body);
        let result = admitted.and_then(|()| action.run(&self.call(key, &input, &for_result)));
        audit::record_action(self.client, &key.name, &action, Input(&input), result.as_ref().err());
        // The statements of the Data API would displace everything else in the log.
        if action.access == Access::Write && service.model.name != model::RDS_DATA.name {
            let outcome = result.as_ref().map_or_else(|error| error.code, |_| "ok");
            tracing::info!(
                action = action.name,
                key = key.name,
                outcome,
                request = self.id,
                "request.done"
            );
        }
        self.encoding.result(operation, result?, &self.id)
    }

    fn call<'a>(&'a self, key: &'a AccessKey, input: &'a Value, memory: &'a ResultMemory) -> Call<'a> {
        Call {
            host: self.host,
            key_name: &key.name,
            access: if key.is_read_only { Access::Read } else { Access::Write },
            limits: &key.limits,
            input: Input(input),
            memory,
        }
    }

    fn refusal(&self, error: &ApiError) -> HttpResponse {
        let response = self.encoding.error(error, &self.id);
        if response.status == StatusCode::FORBIDDEN {
            metrics::DENIED.increment();
        } else if 500 <= response.status {
            metrics::FAILED.increment();
            tracing::warn!(
                code = error.code,
                error = error.message,
                request = self.id,
                "request.failed"
            );
        }
        response
    }
}
