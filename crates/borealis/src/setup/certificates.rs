//! The cluster's own certificate authority, and the certificate that PostgreSQL shows where nobody names another.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use compute_postgresql::config::{CERTIFICATE_FILE, CERTIFICATE_KEY_FILE};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};

use super::{make_folder, random_hex, write_secret};

const AUTHORITY_FILE: &str = "tls/ca.crt";
const AUTHORITY_KEY_FILE: &str = "tls/ca.key";
/// The endpoints listen on loopback only.
const NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Makes both in a cluster's directory, unless its authority's certificate is there. Gives the path of that.
///
/// Neither expires. Their keys lie beside the data that they protect, and an end of their time would only be an outage.
pub fn provide(directory: &Path) -> Result<PathBuf> {
    let path = directory.join(AUTHORITY_FILE);
    if fs::exists(&path).with_context(|| format!("look for {}", path.display()))? {
        return Ok(path);
    }
    make_folder(path.parent().context("a file has a folder")?)?;
    let (authority_key, server_key) = (KeyPair::generate()?, KeyPair::generate()?);

    let mut authority = CertificateParams::default();
    // Clients tell the authorities of several clusters apart by their names.
    let name = format!("Borealis CA {}", random_hex(4)?);
    authority.distinguished_name.push(DnType::CommonName, name);
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];

    let mut server = CertificateParams::new(NAMES.map(str::to_owned))?;
    server.distinguished_name.push(DnType::CommonName, NAMES[0]);
    server.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    server.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    server.use_authority_key_identifier_extension = true;
    let signed = server.signed_by(&server_key, &Issuer::from_params(&authority, &authority_key))?;

    for (name, text) in [
        (AUTHORITY_KEY_FILE, authority_key.serialize_pem()),
        (CERTIFICATE_KEY_FILE, server_key.serialize_pem()),
        (CERTIFICATE_FILE, signed.pem()),
        // Last: without it all are made anew.
        (AUTHORITY_FILE, authority.self_signed(&authority_key)?.pem()),
    ] {
        write_secret(&directory.join(name), text.trim_end())?;
    }
    Ok(path)
}
