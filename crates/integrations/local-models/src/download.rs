//! Downloads one file with the environment's proxy and the system's certificate authorities.

use crate::catalog::Pinned;
use crate::config::{CONNECT_TIMEOUT, READ_TIMEOUT};
use crate::error::{Error, with_causes};
use crate::staging::Sink;

/// Follows redirects, because the hub keeps large files on other servers. No error quotes a URL, which may contain a password.
pub(crate) fn download(folder_url: &str, file: &Pinned, sink: Sink<'_>) -> Result<(), Error> {
    #[allow(deprecated, reason = "post-quantum keys take another C library")]
    let _already_installed = rustls::crypto::ring::default_provider().install_default();
    let failed = |error: reqwest::Error| {
        let host = error
            .url()
            .and_then(|url| url.host_str())
            .map(|host| format!("{host}: "));
        Error::Download(file.path, host.unwrap_or_default() + &with_causes(&error.without_url()))
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Error::Download(file.path, error.to_string()))?;
    runtime.block_on(async {
        let client = reqwest::Client::builder()
            .user_agent(concat!("borealis/", env!("CARGO_PKG_VERSION")))
            .http1_only()
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(READ_TIMEOUT)
            .build()
            .map_err(failed)?;
        let response = client.get(format!("{folder_url}/{}", file.path)).send().await;
        let mut response = response.and_then(reqwest::Response::error_for_status).map_err(failed)?;
        while let Some(bytes) = response.chunk().await.map_err(failed)? {
            sink(&bytes)?;
        }
        Ok(())
    })
}
