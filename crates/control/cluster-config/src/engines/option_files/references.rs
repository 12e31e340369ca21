//! The files that the option files of MariaDB and MySQL refer to (MariaDB 10.11, `search_default_file_with_ext` in my_default.c).

use crate::settings_bundle::syntax::{Base, Kind, Reference, Syntax};

pub(in crate::engines) const OPTIONS: Syntax = Syntax {
    references: |line| include(line).or_else(|| option(line)).into_iter().collect(),
    quote: |reference, path| match reference.base {
        Base::DataDirectory => super::quoted(path),
        _ => path.to_owned(),
    },
    is_included: |path| path.extension().is_some_and(|extension| extension == "cnf"),
    // Naming a certificate turns encryption on, so it has to stay on without that line.
    own_certificate: "ssl = on\n",
};

/// The path is the rest of the line, without any quoting.
fn include(line: &[u8]) -> Option<Reference> {
    let line = line.trim_ascii_end();
    let directive = line.trim_ascii_start().strip_prefix(b"!")?.trim_ascii_start();
    let (word, path) = directive.split_at(directive.iter().position(u8::is_ascii_whitespace)?);
    let kind = match word {
        b"include" => Kind::OptionalInclude,
        b"includedir" => Kind::IncludeFolder,
        _ => return None,
    };
    let path = path.trim_ascii_start();
    Reference::new(
        kind,
        Base::ClusterDirectory,
        path.to_vec(),
        line.len() - path.len()..line.len(),
    )
}

fn option(line: &[u8]) -> Option<Reference> {
    let line = without_comment(line).trim_ascii_end();
    let (name, value) = line.split_at(line.iter().position(|byte| *byte == b'=')?);
    let name = String::from_utf8_lossy(name)
        .trim()
        .to_ascii_lowercase()
        .replace('-', "_");
    let kind = match name.strip_prefix("loose_").unwrap_or(&name) {
        "ssl_ca" | "ssl_crl" | "init_file" | "ft_stopword_file" => Kind::File,
        "ssl_capath" | "ssl_crlpath" => Kind::Folder,
        "ssl_cert" => Kind::Certificate,
        "ssl_key" => Kind::CertificateKey,
        "des_key_file" | "gssapi_keytab_path" => Kind::Secret,
        "plugin_dir" | "character_sets_dir" | "lc_messages_dir" | "cracklib_password_check_dictionary" => {
            Kind::Installed
        }
        _ => return None,
    };
    let value = value[1..].trim_ascii_start();
    Reference::new(
        kind,
        Base::DataDirectory,
        unquoted(value),
        line.len() - value.len()..line.len(),
    )
}

fn without_comment(line: &[u8]) -> &[u8] {
    let (mut quote, mut is_escaped) = (None, false);
    for (index, byte) in line.iter().enumerate() {
        match (byte, quote) {
            (b'#', None) => return &line[..index],
            (b'\'' | b'"', None) => quote = Some(byte),
            _ if quote == Some(byte) && !is_escaped => quote = None,
            _ => {}
        }
        is_escaped = *byte == b'\\' && !is_escaped;
    }
    line
}

fn unquoted(value: &[u8]) -> Vec<u8> {
    let mut rest = match value {
        [first @ (b'\'' | b'"'), inner @ .., last] if first == last => inner,
        _ => value,
    };
    let mut plain = Vec::new();
    loop {
        let (byte, length) = match rest {
            [] => return plain,
            [b'\\', b's', ..] => (b' ', 2),
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', byte @ (b'\\' | b'"' | b'\''), ..] => (*byte, 2),
            [byte, ..] => (*byte, 1),
        };
        plain.push(byte);
        rest = &rest[length..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_read_as_mariadb_reads_them() {
        for (line, expected) in [
            ("!include  my #1.cnf \r\n", Some((Kind::OptionalInclude, "my #1.cnf"))),
            (" !includedir /etc/d", Some((Kind::IncludeFolder, "/etc/d"))),
            (
                r#"loose-ssl-key = "/a\s#\"b" # note"#,
                Some((Kind::CertificateKey, "/a #\"b")),
            ),
            ("init_file=/a#b", Some((Kind::File, "/a"))),
            ("# ssl_ca = /a", None),
            ("ft_stopword_file = ''", None),
        ] {
            let found = (OPTIONS.references)(line.as_bytes());
            assert_eq!(
                found.first().map(|one| (one.kind, one.path.to_str().unwrap())),
                expected,
                "{line}"
            );
        }
    }
}
