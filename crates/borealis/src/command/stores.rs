//! How commands reach a store. Credentials come from the environment or a file, never from the command line.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Args;
use object_store::{Access, Credentials, Location, Store};
use units::ByteCount;

use super::values::on_or_off;
use crate::backup::{config, explain};
use crate::layout::Layout;

const KEY: &str = "AWS_ACCESS_KEY_ID";
/// No daemon inherits these two.
pub(super) const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
pub(super) const TOKEN: &str = "AWS_SESSION_TOKEN";
/// How often a command says how far it is.
const TELLING_PAUSE: Duration = Duration::from_secs(2);

/// How a bucket is reached.
#[derive(Args, Default)]
#[command(next_help_heading = "A bucket")]
pub struct AccessArguments {
    /// Its server, such as https://s3.example.com [default: AWS_ENDPOINT_URL, or Amazon's]
    #[arg(long, value_name = "URL")]
    #[allow(rustdoc::bare_urls, reason = "it is a line of --help")]
    endpoint: Option<String>,
    /// Its region [default: AWS_REGION, or us-east-1]
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// Whether its name stands in the path of URLs [default: on with an endpoint]
    #[arg(long, value_name = "ON|OFF", value_parser = on_or_off)]
    path_style: Option<bool>,
    /// A file with aws_access_key_id and aws_secret_access_key [default: the environment]
    #[arg(long, value_name = "FILE")]
    credentials: Option<PathBuf>,
    /// Certificates that vouch for the server [default: AWS_CA_BUNDLE, or the system's]
    #[arg(long, value_name = "FILE")]
    authorities: Option<PathBuf>,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

impl AccessArguments {
    /// What they say. The rest is as in the cluster's backup if that is at `location`, and else as the environment says; new
    /// credentials there count in any case.
    pub(super) fn access(&self, layout: &Layout, location: Option<&Location>) -> Result<Access> {
        if let Some(Location::Folder(_)) = location {
            return Ok(Access::default());
        }
        let before = config::load(layout)?.map(|config| config.settings);
        let before = before.filter(|settings| Some(&settings.location) == location);
        let before = before.map(|settings| settings.access).unwrap_or_else(|| Access {
            endpoint: variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL")),
            region: variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION")),
            authorities: variable("AWS_CA_BUNDLE").map(PathBuf::from),
            ..Access::default()
        });
        let credentials = match &self.credentials {
            Some(file) => Some(of_file(file)?),
            None => credentials(variable).or(before.credentials),
        };
        let authorities = self.authorities.clone().or(before.authorities);
        Ok(Access {
            endpoint: self.endpoint.clone().or(before.endpoint),
            region: self.region.clone().or(before.region),
            path_style: self.path_style.or(before.path_style),
            authorities: authorities.map(std::path::absolute).transpose()?,
            credentials,
        })
    }

    /// The store at `location`; without one, that of the cluster's backup, reached as the backup process reaches it.
    pub(super) fn open(&self, layout: &Layout, location: Option<&Location>) -> Result<(Location, Box<dyn Store>)> {
        let (location, access) = self.reach(layout, location)?;
        let store = location.open(&access).map_err(|error| explain(error.into()))?;
        Ok((location, store))
    }

    /// Where that store lies, and how it is reached.
    pub(super) fn reach(&self, layout: &Layout, location: Option<&Location>) -> Result<(Location, Access)> {
        match location {
            Some(location) => Ok((location.clone(), self.access(layout, Some(location))?)),
            None => config::require(layout).map(|config| (config.settings.location, config.settings.access)),
        }
    }
}

fn credentials(value_of: impl Fn(&str) -> Option<String>) -> Option<Credentials> {
    Some(Credentials {
        key: value_of(KEY)?,
        secret: value_of(SECRET)?,
        token: value_of(TOKEN),
    })
}

fn of_file(file: &Path) -> Result<Credentials> {
    let hint = "hint:  it has the lines `aws_access_key_id = …` and `aws_secret_access_key = …`, and is read as the cluster's user by `up`";
    let text =
        std::fs::read_to_string(file).map_err(|error| anyhow::anyhow!("read {}: {error}\n{hint}", file.display()))?;
    of_text(&text).with_context(|| format!("{} has no credentials\n{hint}", file.display()))
}

/// Lines of `name = value`, before any section or in that of the profile `default`.
fn of_text(text: &str) -> Option<Credentials> {
    let (mut counts, mut pairs) = (true, Vec::new());
    for line in text.lines().map(str::trim) {
        if line.starts_with('[') {
            counts = line == "[default]";
        }
        pairs.extend(line.trim_start_matches("export ").split_once('=').filter(|_| counts));
    }
    credentials(|wanted| {
        let found = pairs.iter().find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted));
        found.map(|(_, value)| value.trim().trim_matches(['"', '\'']).to_owned())
    })
}

/// Says now and then how many bytes of how many are done.
pub(super) fn progress(what: &str) -> impl FnMut(u64, u64) {
    let mut told = Instant::now();
    move |done, all| {
        if TELLING_PAUSE <= told.elapsed() {
            told = Instant::now();
            eprintln!("{what} {} of {}", ByteCount(done.min(all)), ByteCount(all));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_read_as_programs_write_them() {
        let read = |text| of_text(text).map(|found| (found.key, found.secret));
        let expected = Some(("key".to_owned(), "a=b".to_owned()));
        let profiles =
            "[other]\naws_access_key_id = no\n[default]\naws_access_key_id = key\naws_secret_access_key=a=b\r\n";
        assert_eq!(read(profiles), expected);
        assert_eq!(
            read("export AWS_ACCESS_KEY_ID=key\nAWS_SECRET_ACCESS_KEY='a=b'"),
            expected
        );
        assert_eq!(read("aws_access_key_id = key"), None);
    }
}
