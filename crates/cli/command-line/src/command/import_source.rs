//! The option `--import` of `borealis up` and `borealis cluster create`.
//!
//! Invariant: a URL's password leaves this process's command line before anything else happens, and appears in no message.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;
use control_api::clusters::{IMPORT_PASSWORD_VARIABLE, ImportSource};
use control_api::require;
use percent_encoding::percent_decode_str;

#[derive(Args)]
pub struct ImportOption {
    /// Copy a stopped PostgreSQL's data directory, a base backup, or the server at a postgres:// URL.
    #[arg(long, value_name = "DATADIR|URL")]
    import: Option<String>,
    /// The login rules to import, if the source's pg_hba.conf cannot be read or includes other files.
    #[arg(long, value_name = "FILE", requires = "import")]
    import_hba: Option<PathBuf>,
}

impl ImportOption {
    pub fn hba_file(&self) -> Result<Option<PathBuf>> {
        Ok(self.import_hba.as_ref().map(std::path::absolute).transpose()?)
    }

    /// If the value has a password or is a relative path, this repeats the command without them and does not return.
    pub fn source(&self) -> Result<Option<ImportSource>> {
        let Some(given) = &self.import else {
            return Ok(None);
        };
        let is_url = given.starts_with("postgres://") || given.starts_with("postgresql://");
        require!(
            is_url || !(given.is_empty() || given.contains("://") || given.contains("password=")),
            InvalidArgument,
            "--import takes a directory or a URL that begins with postgres://"
        );
        let (value, password) = match is_url {
            true => split_password(given)?,
            false => (std::path::absolute(given)?.display().to_string(), None),
        };
        if value != *given {
            return repeat_with(&value, password);
        }
        Ok(Some(match is_url {
            true => ImportSource::Server {
                url: value,
                password: std::env::var(IMPORT_PASSWORD_VARIABLE).ok(),
            },
            false => ImportSource::Directory(value.into()),
        }))
    }
}

fn repeat_with<T>(value: &str, password: Option<String>) -> Result<T> {
    let (mut arguments, mut command) = (std::env::args_os().skip(1), Command::new(std::env::current_exe()?));
    while let Some(argument) = arguments.next() {
        let is_option = argument.as_encoded_bytes().starts_with(b"--import=")
            || (argument == "--import" && arguments.next().is_some());
        command.arg(if is_option {
            OsString::from(format!("--import={value}"))
        } else {
            argument
        });
    }
    Err(command
        .envs(password.map(|password| (IMPORT_PASSWORD_VARIABLE, password)))
        .exec())
    .context("repeat the command")
}

/// The URL without its password, and that password. It may follow the user, or be a parameter.
fn split_password(url: &str) -> Result<(String, Option<String>)> {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let account_end = rest.split('/').next().and_then(|authority| authority.rfind('@'));
    let (account, rest) = rest.split_at(account_end.unwrap_or(0));
    require!(rest.rfind('@').is_none_or(|at| at == 0) && !account.contains('?'), InvalidArgument, "the URL of --import is ambiguous";
        "write @ as %40, / as %2F and ? as %3F in its names and its password, or put the password into {IMPORT_PASSWORD_VARIABLE}");
    let (user, mut password) = account
        .split_once(':')
        .map_or((account, None), |(user, password)| (user, Some(password)));
    let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
    let mut kept = Vec::new();
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        let name = percent_decode_str(name).decode_utf8_lossy();
        let is_secret = name == "sslpassword" || name.ends_with("_secret") || name.starts_with("scram_");
        require!(!is_secret, InvalidArgument, "the URL of --import must not contain {name}"; "put it into a connection service file");
        if name == "password" {
            password = Some(value);
        } else {
            kept.push(parameter);
        }
    }
    let mark = if kept.is_empty() { "" } else { "?" };
    let password = password.map(|password| percent_decode_str(password).decode_utf8_lossy().into_owned());
    Ok((format!("{scheme}://{user}{address}{mark}{}", kept.join("&")), password))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_password_stays_in_a_url() {
        for (given, url, password) in [
            (
                "ann:se%2Fc:r@t@db:5/x?sslmode=require",
                "ann@db:5/x?sslmode=require",
                Some("se/c:r@t"),
            ),
            ("/x?host=/tmp&p%61ssword=secret", "/x?host=/tmp", Some("secret")),
            ("[::1]:5?password=secret", "[::1]:5", Some("secret")),
            ("ann@db", "ann@db", None),
        ] {
            let expected = (format!("postgres://{url}"), password.map(str::to_owned));
            assert_eq!(split_password(&format!("postgres://{given}")).ok(), Some(expected));
        }
        for given in ["ann:hush/hush@db", "db?password=hush@hush", "db?sslpassword=hush"] {
            let error = split_password(&format!("postgres://{given}")).expect_err("it is refused");
            assert!(!error.to_string().contains("hush"));
        }
    }
}
