//! What MariaDB and MySQL have in common for commands and the agent: their option files, and their greeting.

pub(super) mod instances;
pub(super) mod parameters;
mod references;

use std::io::Read;
use std::net::TcpStream;

use anyhow::Result;
use cluster_records::layout::Layout;
use control_api::{Error, ErrorCode, fail, require};

use super::{Files, GREETING_LIMIT, NO_SERVER, Roots, environment_text, variables};
use crate::settings_bundle::{Bundle, Purpose};
pub(super) use references::OPTIONS;

/// The option files of one engine.
pub(super) struct OptionFiles {
    pub(super) title: &'static str,
    /// Of the variables that are settings.
    pub(super) prefix: &'static str,
    pub(super) file: &'static str,
    pub(super) environment_file: &'static str,
    /// What a copy of a database must not do a second time. It stands last in both files: `up` may replace the second.
    pub(super) without_jobs: &'static str,
    pub(super) roots: &'static Roots,
    /// Why a person cannot set an option.
    pub(super) refusal: fn(&str) -> Option<&'static str>,
}

impl OptionFiles {
    /// See [`super::Engine::environment`].
    pub(super) fn environment(&self) -> Result<Option<(&'static str, String)>> {
        let lines = Result::from_iter(variables(self.prefix)?.iter().map(|variable| self.line(variable)))?;
        Ok(environment_text(lines).map(|text| (self.environment_file, text)))
    }

    /// See [`super::Engine::settings_files`].
    pub(super) fn bundle(&self, layout: &Layout, purpose: Purpose) -> Result<Bundle> {
        Bundle::collect(
            layout.directory(),
            self.roots,
            &[super::data_directory_alias(layout)?],
            purpose,
        )
    }

    /// See [`super::Engine::inherit_settings`].
    pub(super) fn inherit(
        &self,
        like: &Layout,
        layout: &Layout,
        with_jobs: bool,
        archived: Option<&Files>,
    ) -> Result<Vec<String>> {
        let bundle = match archived {
            Some(files) => Bundle::from_backup(files),
            None => self.bundle(like, Purpose::Clone)?,
        };
        let mut relocated = bundle.relocate(self.roots, layout.directory());
        for name in [self.file, self.environment_file] {
            let text = relocated.files.entry(name.into()).or_default();
            *text = self.with_or_without_jobs(text, with_jobs);
        }
        relocated.write(layout.directory())
    }

    /// A variable as a line of settings.
    pub(super) fn line(&self, (variable, value): &(String, String)) -> Result<String> {
        let name = variable[self.prefix.len()..].to_ascii_lowercase();
        let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        require!(
            is_name,
            InvalidConfiguration,
            "{variable}: no setting of {} has such a name",
            self.title
        );
        require!(
            !value.contains(['\n', '\r']),
            InvalidConfiguration,
            "{variable}: a setting is one line"
        );
        match (self.refusal)(&name) {
            Some(reason) => {
                fail!(InvalidConfiguration, "{variable}: {name} is set by Borealis: {reason}"; "remove the setting")
            }
            None => Ok(format!("{name} = {}", quoted(value))),
        }
    }

    pub(super) fn with_or_without_jobs(&self, text: &[u8], with_jobs: bool) -> Vec<u8> {
        let own = text.strip_suffix(self.without_jobs.as_bytes()).unwrap_or(text);
        [own, if with_jobs { b"" } else { self.without_jobs.as_bytes() }].concat()
    }
}

/// The error for a reason why the server cannot start.
pub(super) fn invalid(reason: String) -> anyhow::Error {
    Error::from_text(ErrorCode::InvalidConfiguration, &reason).into()
}

pub(super) fn quoted(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""))
}

/// See [`super::Engine::answers`].
pub(super) fn answers(port: u16) -> Result<bool> {
    let Ok(mut server) = TcpStream::connect(("127.0.0.1", port)) else {
        return Ok(false);
    };
    server.set_read_timeout(Some(GREETING_LIMIT))?;
    // The endpoint's own refusals come later than that.
    Ok(server.read_exact(&mut [0]).is_ok())
}

/// The client ends with the same code for a wrong statement as without a connection.
pub(super) fn client_hint(port: u16, code: i32) -> Option<&'static str> {
    (code != 0 && TcpStream::connect(("127.0.0.1", port)).is_err()).then_some(NO_SERVER)
}
