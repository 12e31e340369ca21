//! The connection of a host that has no certificate yet, and knows only the fingerprint of the certificate authority.

use std::io::{self, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConnection, DigitallySignedStruct, RootCertStore, SignatureScheme, StreamOwned};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::certificates;
use crate::identity::{Identity, Role};
use crate::link::{HANDSHAKE_TIMEOUT, HostLink};
use crate::message;
use crate::refusal::explain;
use crate::route::{Route, Service};
use crate::stream::prepare;
use crate::tls::{Clients, client_builder, provider};

/// Connects to the gateway at `address`, which includes the port, and blocks until it has proved to belong to the authority.
/// `timeout` applies to each later read and write.
pub fn dial(
    address: &str,
    fingerprint: &str,
    timeout: Duration,
) -> io::Result<StreamOwned<ClientConnection, TcpStream>> {
    let mut connected = Err(io::Error::other("the host name has no address"));
    for address in address.to_socket_addrs()? {
        connected = connected.or_else(|_| TcpStream::connect_timeout(&address, timeout.min(HANDSHAKE_TIMEOUT)));
    }
    let mut socket = connected?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.set_write_timeout(Some(timeout))?;
    socket.write_all(&message::encode(&Route::to(Service::Join))?)?;
    let verifier = Arc::new(PinnedAuthority {
        fingerprint: fingerprint.to_owned(),
        algorithms: provider().signature_verification_algorithms,
    });
    let config = client_builder()?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    let mut tls = ClientConnection::new(config.into(), socket.peer_addr()?.ip().into()).map_err(io::Error::other)?;
    while tls.is_handshaking() {
        tls.complete_io(&mut socket).map_err(explain)?;
    }
    Ok(StreamOwned::new(tls, socket))
}

/// The gateway's side of [`dial`], after it has read the route. The client is not authenticated.
pub async fn accept(
    link: &HostLink,
    socket: tokio::net::TcpStream,
) -> io::Result<impl AsyncRead + AsyncWrite + Unpin + use<>> {
    let handshake = link
        .credentials()?
        .acceptor(Clients::Anonymous)?
        .accept(prepare(socket)?);
    tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake)
        .await?
        .map_err(explain)
}

/// Accepts the certificate of any gateway that the authority with this fingerprint has signed.
#[derive(Debug)]
struct PinnedAuthority {
    fingerprint: String,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for PinnedAuthority {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let authority = chain
            .iter()
            .find(|one| certificates::fingerprint(one) == self.fingerprint);
        let mut trusted = RootCertStore::empty();
        trusted.add(authority.ok_or(CertificateError::UnknownIssuer)?.clone())?;
        let parsed = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(&parsed, &trusted, &[], now, self.algorithms.all)?;
        match Identity::of(certificate) {
            Some(identity) if identity.role == Role::serving(&Service::Join) => Ok(ServerCertVerified::assertion()),
            _ => Err(CertificateError::NotValidForName.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
