//! Certificates, proxies and redirects.

use std::sync::Arc;

use object_store::{Access, Links, Proxy, Store};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;

use crate::server::{Server, bucket, ok, response, write_file};

/// Like the certificates of `openssl req -x509`.
const AUTHORITY: IsCa = IsCa::Ca(BasicConstraints::Unconstrained);

/// A server, and its certificate as PEM.
fn self_signed(name: &str, is_ca: IsCa, expiry_year: i32) -> (Server, String) {
    let (key, mut parameters) = (
        KeyPair::generate().unwrap(),
        CertificateParams::new([name.to_owned()]).unwrap(),
    );
    (parameters.is_ca, parameters.not_after) = (is_ca, rcgen::date_time_ymd(expiry_year, 1, 1));
    let certificate = parameters.self_signed(&key).unwrap();
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    #[allow(deprecated, reason = "tests need no post-quantum keys, which take another C library")]
    let config = ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key);
    (
        Server::with_tls(&[ok("x")], Some(Arc::new(config.unwrap()))),
        certificate.pem(),
    )
}

#[test]
fn a_self_signed_certificate_must_be_trusted_current_and_for_this_host() {
    let read = |(server, trusted): (Server, String)| {
        let authorities = Some(write_file("authorities", &trusted));
        bucket(&Access {
            authorities,
            ..server.access()
        })
        .get("data/1")
    };
    for is_ca in [AUTHORITY, IsCa::NoCa] {
        let valid = || self_signed("127.0.0.1", is_ca, 2200);
        assert_eq!(read(valid()), Ok(Some("x".into())));
        for refused in [
            (valid().0, valid().1),
            self_signed("127.0.0.1", is_ca, 2001),
            self_signed("other", is_ca, 2200),
        ] {
            let error = read(refused).unwrap_err();
            assert!(
                error.hint().contains("--authorities") && !error.is_transient(),
                "{error}"
            );
        }
    }
}

#[test]
fn buckets_and_links_use_the_proxy_unless_the_host_is_excluded() {
    let (server, proxy) = (Server::start(&[ok("direct")]), Server::start(&[ok("proxied")]));
    for (exclusions, expected) in [("other", "proxied"), ("other, 127.0.0.0/8", "direct"), ("*", "direct")] {
        let mut access = server.access();
        access.proxy = Some(Proxy {
            http: Some(proxy.url.replace("http://", "me:hush@")),
            https: None,
            exclusions: Some(exclusions.into()),
        });
        let bucket = bucket(&access);
        let links = Links::new("data/1", &bucket.link("data/1", 60).unwrap(), access.route()).unwrap();
        assert_eq!(bucket.get("data/1"), Ok(Some(expected.into())));
        assert_eq!(links.get("data/1"), Ok(Some(expected.into())));
    }
    proxy.assert_last_request_has(&format!("GET {}/backups/shop/data/1", server.url));
    proxy.assert_last_request_has("proxy-authorization: Basic bWU6aHVzaA==");
}

#[test]
fn a_refused_tunnel_names_the_proxy_without_its_password() {
    let ((server, trusted), proxy) = (
        self_signed("127.0.0.1", AUTHORITY, 2200),
        Server::start(&[response(407, &[], "")]),
    );
    let mut access = server.access();
    access.authorities = Some(write_file("tunnel", &trusted));
    access.proxy = Some(Proxy {
        https: Some(proxy.url.replace("//", "//me:hush@")),
        ..Proxy::default()
    });
    let error = bucket(&access).get("data/1").unwrap_err();
    assert!(
        error.what.contains(&proxy.url) && !error.what.contains("hush"),
        "{error}"
    );
    proxy.assert_last_request_has(&server.url.replace("https://", "CONNECT "));
}

#[test]
fn a_redirect_is_not_followed() {
    let other = Server::start(&[ok("x")]);
    let server = Server::start(&[response(307, &[&format!("location: {}", other.url)], "")]);
    assert!(
        bucket(&server.access())
            .get("data/1")
            .unwrap_err()
            .what
            .contains("redirects")
    );
    assert!(other.requests().is_empty());
}
