//! The TLS configuration of one role, from the host's files.

use std::error::Error;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, ServerConfig, WantsVerifier};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::certificates::{TRUSTED_FILE, role_file};
use crate::identity::{Identity, Role};

/// Whether a server demands a certificate from its clients.
pub(crate) enum Clients {
    Authenticated,
    Anonymous,
}

pub(crate) struct Credentials {
    pub(crate) identity: Identity,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    trusted: RootCertStore,
}

impl Credentials {
    pub(crate) fn load(folder: &Path, role: Role) -> io::Result<Credentials> {
        let load = || -> Result<Credentials, Box<dyn Error>> {
            let text = std::fs::read(role_file(folder, role))?;
            let chain = CertificateDer::pem_slice_iter(&text).collect::<Result<Vec<_>, _>>()?;
            let trusted = parse_authorities(&std::fs::read(folder.join(TRUSTED_FILE))?)?;
            Ok(Credentials {
                identity: chain.first().and_then(Identity::of).ok_or("it names no host")?,
                key: PrivateKeyDer::from_pem_slice(&text)?,
                chain,
                trusted,
            })
        };
        load().map_err(|error| {
            io::Error::other(format!(
                "load the {role} certificate from {}: {error}",
                folder.display()
            ))
        })
    }

    /// Trusts these authorities instead of this region's.
    pub(crate) fn trust_only(&mut self, authorities: &str) -> io::Result<()> {
        self.trusted = parse_authorities(authorities.as_bytes())?;
        Ok(())
    }

    pub(crate) fn connector(self) -> io::Result<TlsConnector> {
        let builder = client_builder()?.with_root_certificates(self.trusted);
        let mut config = builder
            .with_client_auth_cert(self.chain, self.key)
            .map_err(io::Error::other)?;
        config.enable_sni = false;
        Ok(Arc::new(config).into())
    }

    pub(crate) fn acceptor(self, clients: Clients) -> io::Result<TlsAcceptor> {
        let verifier = match clients {
            Clients::Anonymous => WebPkiClientVerifier::no_client_auth(),
            Clients::Authenticated => WebPkiClientVerifier::builder_with_provider(self.trusted.into(), provider())
                .build()
                .map_err(io::Error::other)?,
        };
        let builder = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]);
        let builder = builder.map_err(io::Error::other)?.with_client_cert_verifier(verifier);
        let mut config = builder
            .with_single_cert(self.chain, self.key)
            .map_err(io::Error::other)?;
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config).into())
    }
}

fn parse_authorities(pem: &[u8]) -> io::Result<RootCertStore> {
    let mut trusted = RootCertStore::empty();
    for authority in CertificateDer::pem_slice_iter(pem) {
        trusted
            .add(authority.map_err(io::Error::other)?)
            .map_err(io::Error::other)?;
    }
    Ok(trusted)
}

pub(crate) fn client_builder() -> io::Result<ConfigBuilder<ClientConfig, WantsVerifier>> {
    let builder = ClientConfig::builder_with_provider(provider());
    builder.with_protocol_versions(&[&TLS13]).map_err(io::Error::other)
}

#[allow(deprecated, reason = "post-quantum keys take another C library")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
