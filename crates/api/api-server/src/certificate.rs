//! The certificate of the API, which is that of the endpoints.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use cluster_records::layout::Layout;
use compute_postgresql::config::{CERTIFICATE_FILE, CERTIFICATE_KEY_FILE, CERTIFICATES_FOLDER};
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

/// Reads the files for each handshake, so that a renewed certificate needs no restart.
#[derive(Debug)]
struct Files {
    folder: PathBuf,
    provider: Arc<CryptoProvider>,
}

pub(crate) fn acceptor(home: &Layout) -> Result<TlsAcceptor> {
    #[expect(deprecated, reason = "the other provider needs a C toolchain and minutes to build")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions()?;
    let folder = home.directory().join(CERTIFICATES_FOLDER);
    Ok(Arc::new(
        builder
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(Files { folder, provider })),
    )
    .into())
}

impl Files {
    fn read(&self) -> Result<CertifiedKey> {
        let chain = CertificateDer::pem_file_iter(self.folder.join(CERTIFICATE_FILE)).and_then(Iterator::collect);
        let key = PrivateKeyDer::from_pem_file(self.folder.join(CERTIFICATE_KEY_FILE));
        Ok(CertifiedKey::from_der(
            chain.context(CERTIFICATE_FILE)?,
            key.context(CERTIFICATE_KEY_FILE)?,
            &self.provider,
        )?)
    }
}

impl ResolvesServerCert for Files {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let report = |error| tracing::error!(folder = %self.folder.display(), "certificate.unusable: {error:#}");
        self.read().map(Arc::new).map_err(report).ok()
    }
}
