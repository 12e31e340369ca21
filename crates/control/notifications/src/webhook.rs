//! Posts notifications to one URL.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use crate::config::REQUEST_TIMEOUT;
use crate::queue::Notification;
use crate::topics::Subscriber;

const SYSTEM_AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";

/// A response after which a notification is not sent again.
pub(crate) enum Response {
    Accepted,
    Rejected(StatusCode),
}

pub(crate) struct Webhook {
    client: Client,
    runtime: Runtime,
}

impl Webhook {
    pub(crate) fn new(url: &str) -> Result<Webhook> {
        let roots = if url.starts_with("https:") {
            authorities()?
        } else {
            RootCertStore::empty()
        };
        #[allow(deprecated, reason = "post-quantum keys take another C library")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let client = Client::builder()
            .tls_backend_preconfigured(tls.with_root_certificates(roots).with_no_client_auth())
            .user_agent(concat!("borealis/", env!("CARGO_PKG_VERSION")))
            .redirect(Policy::none())
            .no_proxy()
            .pool_max_idle_per_host(0)
            .timeout(REQUEST_TIMEOUT)
            .build()?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(Webhook { client, runtime })
    }

    /// Fails if another attempt may succeed.
    pub(crate) fn post(&self, notification: &Notification, receiver: &Subscriber) -> Result<Response> {
        let mut request = self
            .client
            .post(&receiver.url)
            .header("content-type", "application/json")
            .header("x-amz-sns-message-id", &notification.id)
            .body(body(notification, receiver));
        if let Some(topic) = &notification.topic {
            request = request
                .header("x-amz-sns-message-type", "Notification")
                .header("x-amz-sns-topic-arn", topic);
        }
        // The request's timer must be created inside the runtime.
        let _context = self.runtime.enter();
        match self
            .runtime
            .block_on(request.send())
            .map_err(reqwest::Error::without_url)?
            .status()
        {
            status if status.is_success() => Ok(Response::Accepted),
            status if matches!(status.as_u16(), 408 | 429 | 500..) => bail!("the receiver responded with {status}"),
            status => Ok(Response::Rejected(status)),
        }
    }
}

fn body(notification: &Notification, receiver: &Subscriber) -> String {
    if receiver.is_raw {
        return notification.message.clone();
    }
    let envelope = json!({
        "Type": "Notification",
        "MessageId": notification.id,
        "TopicArn": notification.topic,
        "Subject": notification.subject,
        "Message": notification.message,
        "Timestamp": format!("{:.3}", notification.queued_at.0),
    });
    envelope.to_string()
}

fn authorities() -> Result<RootCertStore> {
    let path = PathBuf::from(std::env::var_os("SSL_CERT_FILE").unwrap_or(SYSTEM_AUTHORITIES.into()));
    let certificates = CertificateDer::pem_file_iter(&path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates.with_context(|| format!("read {}", path.display()))?);
    Ok(roots)
}
