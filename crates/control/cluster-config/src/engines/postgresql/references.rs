//! The files that PostgreSQL's settings refer to.

use std::ops::Range;

use compute_postgresql::settings_files::{
    AUTHENTICATION, AUTO_SETTINGS, ENVIRONMENT_SETTINGS, MANAGED_SETTINGS, SETTINGS, assignment, is_included,
};

use crate::settings_bundle::syntax::{Base, Kind, Reference, Roots, Syntax};

pub(super) const ROOTS: &Roots = &[
    (AUTHENTICATION[0], RULES),
    (AUTHENTICATION[1], RULES),
    (SETTINGS, CONFIGURATION),
    (MANAGED_SETTINGS, CONFIGURATION),
    (ENVIRONMENT_SETTINGS, CONFIGURATION),
    (AUTO_SETTINGS, CONFIGURATION),
];

const CONFIGURATION: Syntax = Syntax {
    references: |line| setting(line).into_iter().collect(),
    quote: |_, path| {
        format!(
            " = '{}'",
            path.replace('\\', "\\\\").replace('\'', "''").replace('\n', "\\n")
        )
    },
    is_included,
    own_certificate: "",
};

/// Of `pg_hba.conf`, `pg_ident.conf` and the files that they include.
const RULES: Syntax = Syntax {
    references: lists,
    quote: |_, path| format!("\"{}\"", path.replace('"', "\"\"")),
    ..CONFIGURATION
};

/// The span is the rest of the line after the setting's name.
fn setting(line: &[u8]) -> Option<Reference> {
    let (name, value) = assignment(line)?;
    let (kind, base) = match directive(name.as_bytes()) {
        Some(kind) => (kind, Base::ReferringFile),
        None => (kind_of(&name)?, Base::DataDirectory),
    };
    let value = value
        .strip_prefix(b"FILE:")
        .filter(|_| kind == Kind::Secret)
        .unwrap_or(&value);
    let start = line.len() - line.trim_ascii_start().len() + name.len();
    Reference::new(kind, base, value.to_vec(), start..line.trim_ascii_end().len())
}

fn directive(name: &[u8]) -> Option<Kind> {
    match name {
        b"include" => Some(Kind::Include),
        b"include_if_exists" => Some(Kind::OptionalInclude),
        b"include_dir" => Some(Kind::IncludeFolder),
        _ => None,
    }
}

fn kind_of(setting: &str) -> Option<Kind> {
    let names_installed = ["_command", "_library", "_libraries", "_file", "_path"]
        .iter()
        .any(|end| setting.ends_with(end));
    match setting {
        "ssl_ca_file" | "ssl_crl_file" | "ssl_dh_params_file" => Some(Kind::File),
        "ssl_crl_dir" => Some(Kind::Folder),
        "ssl_cert_file" => Some(Kind::Certificate),
        "ssl_key_file" => Some(Kind::CertificateKey),
        "krb_server_keyfile" => Some(Kind::Secret),
        "external_pid_file" | "promote_trigger_file" => None,
        _ => names_installed.then_some(Kind::Installed),
    }
}

/// The tokens that begin with an unquoted `@`, and the path of an include directive, which exists from PostgreSQL 16 on
/// (`next_field_expand` and `tokenize_auth_file` in hba.c).
fn lists(line: &[u8]) -> Vec<Reference> {
    let tokens = tokens(line);
    let reference = |kind, path: &[u8], span| Reference::new(kind, Base::ReferringFile, path.to_vec(), span);
    if let [(name, _), (path, span)] = &tokens[..]
        && let Some(kind) = directive(name)
    {
        return reference(kind, path, span.clone()).into_iter().collect();
    }
    let lists = tokens.iter().filter(|(_, span)| line[span.start] == b'@');
    lists
        .filter_map(|(token, span)| reference(Kind::Include, &token[1..], span.start + 1..span.end))
        .collect()
}

/// Each token without its quotes, and its span (`next_token` in hba.c).
fn tokens(line: &[u8]) -> Vec<(Vec<u8>, Range<usize>)> {
    let line = line.trim_ascii_end();
    let line = line.strip_suffix(b"\\").unwrap_or(line);
    let (mut tokens, mut token, mut start, mut is_quoted) = (Vec::new(), Vec::new(), 0, false);
    for (index, byte) in line.iter().chain(b" ").enumerate() {
        match byte {
            b'"' => {
                is_quoted = !is_quoted;
                // Two quotes inside quotes stand for one.
                token.extend((is_quoted && line[..index].ends_with(b"\"")).then_some(b'"'));
            }
            b' ' | b'\t' | b'\r' | b',' | b'#' if !is_quoted => {
                tokens.extend((start < index).then_some((token, start..index)));
                if *byte == b'#' {
                    break;
                }
                (token, start) = (Vec::new(), index + 1);
            }
            _ => token.push(*byte),
        }
    }
    tokens
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use anyhow::Result;

    use super::*;
    use crate::settings_bundle::{Bundle, Files, Purpose};

    #[test]
    fn lists_are_found_as_postgresql_finds_them() {
        for (line, expected) in [
            ("host @dbs,x @a,@/b/c all md5 # @no\n", &["dbs", "a", "/b/c"][..]),
            (r#"host "@no" me@no,@,@"a ""b"", #" trust"#, &[r#"a "b", #"#]),
            ("@a#@no", &["a"]),
            ("local all @a \\\r\n", &["a"]),
            ("include  \"more rules\" # x\n", &["more rules"]),
            ("include_dir hba.d", &["hba.d"]),
            ("include system_user role", &[]),
            ("", &[]),
        ] {
            let found: Vec<String> = lists(line.as_bytes())
                .iter()
                .map(|one| one.path.display().to_string())
                .collect();
            assert_eq!(found, expected, "{line}");
        }
    }

    #[test]
    fn a_backup_writes_neither_outside_the_directory_nor_over_its_own_files() {
        let names = [
            "",
            "/absent/x",
            "../x",
            "conf.d/../../x",
            "./cluster.json",
            "secrets/password",
            "tls/ca.key",
            "config/proxy.json",
        ];
        let free = ["postgresql.conf", "conf.d/memory.conf", ENVIRONMENT_SETTINGS];
        let includes = names.iter().chain(&free).map(|name| format!("include '{name}'\n"));
        let text = includes.collect::<String>().into_bytes();
        for origin in [None, Some("/absent/old"), Some("/")] {
            let mut files: Files = names
                .iter()
                .chain(&free)
                .map(|name| (name.to_string(), text.clone()))
                .collect();
            files.retain(|(name, _)| origin != Some("/") || !name.starts_with('/'));
            files.extend(origin.map(|origin| ("/".to_owned(), origin.into())));
            let mut written = Bundle::from_backup(&files)
                .relocate(ROOTS, Path::new("/absent/new"))
                .files;
            assert!(free.iter().all(|name| written.remove(Path::new(name)).is_some()));
            for name in written.keys() {
                assert!(
                    name.starts_with("external") && name.iter().all(|part| part != ".."),
                    "{name:?}"
                );
            }
        }
    }

    #[test]
    fn a_restore_uses_the_hosts_file_and_keeps_a_differing_version() -> Result<()> {
        let path = std::env::temp_dir().join(format!("borealis-site-{}.conf", std::process::id()));
        let include = format!("include '{}'", path.display()).into_bytes();
        let files = vec![
            (SETTINGS.to_owned(), include.clone()),
            (path.display().to_string(), "then".into()),
        ];
        for (on_host, copy) in [("then", None), ("now", Some("then".into()))] {
            fs::write(&path, on_host)?;
            let mut written = Bundle::from_backup(&files).relocate(ROOTS, Path::new("/absent")).files;
            assert_eq!(written[Path::new(SETTINGS)], include);
            assert_eq!(
                written.remove(&Path::new("external").join(path.strip_prefix("/")?)),
                copy
            );
        }
        Ok(fs::remove_file(path)?)
    }

    #[test]
    fn a_backup_names_what_it_leaves_out_and_a_clone_has_all_of_it() -> Result<()> {
        let directory = std::env::temp_dir().join(format!("borealis-references-{}", std::process::id()));
        fs::create_dir_all(directory.join("pki"))?;
        let settings =
            "ssl_crl_dir '../../../pki'\nkrb_server_keyfile = 'FILE:../../../pki/keytab'\ninclude_if_exists 'none'";
        fs::write(directory.join(SETTINGS), settings)?;
        let large = "x".repeat(5 << 20);
        for (name, text) in [
            ("both.pem", "-----BEGIN EC PRIVATE KEY-----"),
            ("keytab", "k"),
            ("large", &large),
            ("small", "s"),
        ] {
            fs::write(directory.join("pki").join(name), text)?;
        }
        let backup = Bundle::collect(&directory, ROOTS, &[], Purpose::Backup)?;
        assert!(
            backup
                .omitted
                .keys()
                .filter_map(|path| path.file_name())
                .eq(["both.pem", "keytab", "large"])
        );
        assert!(
            backup
                .into_backup()
                .iter()
                .map(|(name, _)| name)
                .eq(["pki/small", SETTINGS, "/"])
        );
        let clone = Bundle::collect(&directory, ROOTS, &[], Purpose::Clone)?.relocate(ROOTS, Path::new("/absent"));
        assert_eq!(
            (clone.files.len(), &clone.files[Path::new(SETTINGS)][..]),
            (5, settings.as_bytes())
        );
        Ok(fs::remove_dir_all(directory)?)
    }
}
