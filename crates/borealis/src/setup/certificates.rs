//! The cluster's own certificate authority, and the certificate that PostgreSQL shows where nobody names another.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use compute_postgresql::config::{CERTIFICATE_FILE, CERTIFICATE_KEY_FILE, CERTIFICATES_FOLDER};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};

use super::{make_folder, random_hex, write_secret};

const AUTHORITY_FILE: &str = "ca.crt";
const AUTHORITY_KEY_FILE: &str = "ca.key";
/// The endpoints listen on loopback only.
const NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Makes both in a cluster's directory, unless their folder is there: what stands in that may be a person's own. Gives the path of the
/// authority's certificate, if there is one.
pub fn provide(directory: &Path) -> Result<Option<PathBuf>> {
    let folder = directory.join(CERTIFICATES_FOLDER);
    if !fs::exists(&folder).with_context(|| format!("look for {}", folder.display()))? {
        // No half of it is ever found.
        let next = folder.with_extension("next");
        make(&next)?;
        fs::File::open(&next)
            .and_then(|made| made.sync_all())
            .and_then(|()| fs::rename(&next, &folder))
            .with_context(|| format!("make {}", folder.display()))?;
    }
    Ok(Some(folder.join(AUTHORITY_FILE)).filter(|path| path.exists()))
}

/// Neither certificate expires. Their keys lie beside the data that they protect, and an end of their time would only be an outage.
fn make(folder: &Path) -> Result<()> {
    make_folder(folder)?;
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
        (AUTHORITY_FILE, authority.self_signed(&authority_key)?.pem()),
    ] {
        write_secret(&folder.join(name), text.trim_end())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_file_is_ever_replaced() {
        let directory = std::env::temp_dir().join(format!("borealis-certificates-{}", std::process::id()));
        let authority = provide(&directory).expect("made").expect("an authority");
        let key = authority.with_file_name(CERTIFICATE_KEY_FILE);
        fs::write(&key, "mine").expect("a file");
        assert_eq!(provide(&directory).expect("found").as_ref(), Some(&authority));
        fs::remove_file(authority).expect("it is ours");
        assert_eq!(provide(&directory).expect("found"), None);
        assert_eq!(fs::read(key).expect("a file"), b"mine");
        fs::remove_dir_all(directory).expect("it is ours");
    }
}
