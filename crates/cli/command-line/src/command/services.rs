//! The options and the output that models and Lambda functions share. No option takes a secret.

use std::io::Read;
use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use control_api::backups::{SourceKind, StoreOptions};
use control_api::integrations::{API_KEY_BYTES_MAX, RegisteredService, ServiceOptions};
use control_api::{error, word};

use super::stores::{AccessArguments, source_kind};
use super::values;
use crate::output;

/// How a model or a function is reached.
#[derive(Args)]
#[command(next_help_heading = "Service options")]
pub struct ServiceArguments {
    /// The server's address [default: Amazon's server of the region]
    #[arg(long)]
    url: Option<String>,
    /// The name, ID or ARN that the server knows [default: the registered name]
    #[arg(long, value_name = "NAME")]
    remote_name: Option<String>,
    /// The region that requests are signed for [default: AWS_REGION, or us-east-1]
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// Sign with the key in the environment, or with renewable credentials: environment, file, instance, container, web-identity
    #[arg(long, value_name = "KIND", value_parser = source_kind)]
    credential_source: Option<SourceKind>,
    /// Sign with the aws_access_key_id and aws_secret_access_key in this file
    #[arg(long, value_name = "FILE")]
    credentials: Option<PathBuf>,
    /// Sign with a profile of that file, or of ~/.aws/credentials
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,
    /// Send the key in this file as a bearer token
    #[arg(long, value_name = "FILE")]
    api_key_file: Option<PathBuf>,
    /// Trusted certificates [default: AWS_CA_BUNDLE, or the system's]
    #[arg(long, value_name = "FILE", alias = "ca-bundle")]
    authorities: Option<PathBuf>,
    /// An HTTP proxy, none, or environment [default: HTTPS_PROXY, HTTP_PROXY, NO_PROXY; none for loopback]
    #[arg(long, value_name = "URL")]
    proxy: Option<String>,
    /// The time for one request, including any retries [default: 60s]
    #[arg(long, value_name = "TIME", value_parser = |text: &str| values::seconds(text).ok_or("a duration in whole seconds, such as 30s or 5min"))]
    timeout: Option<u64>,
    /// The simultaneous requests of each instance [default: 8]
    #[arg(long, value_name = "N")]
    concurrency: Option<usize>,
}

impl ServiceArguments {
    /// These options, with the part of this process's environment that concerns them.
    pub fn options(self) -> Result<ServiceOptions> {
        Ok(ServiceOptions {
            remote_name: self.remote_name,
            access: StoreOptions {
                endpoint: self.url,
                region: self.region,
                credentials: self.credentials,
                profile: self.profile,
                credential_source: self.credential_source,
                authorities: self.authorities,
                proxy: self.proxy,
                ..AccessArguments::default().options()?
            },
            api_key: self.api_key_file.map(read_api_key).transpose()?,
            timeout_seconds: self.timeout,
            concurrency: self.concurrency,
        })
    }
}

/// Prints a table. `noun` is the name of the command.
pub fn print(noun: &str, services: &[RegisteredService]) {
    if services.is_empty() {
        return println!("no {noun} is registered; `borealis {noun} add` registers one");
    }
    let heading = [
        noun,
        "protocol",
        "url",
        "remote name",
        "region",
        "credentials",
        "timeout",
        "concurrency",
    ];
    let row = |one: &RegisteredService| {
        [
            one.name.clone(),
            one.protocol.clone(),
            word(&one.url),
            word(&one.remote_name),
            word(&one.region),
            word(&one.credentials),
            word(&one.timeout_seconds.map(|seconds| format!("{seconds}s"))),
            word(&one.concurrency),
        ]
    };
    print!("{}", output::table(heading, services.iter().map(row)));
}

/// The file is read once, because it may be a pipe. The error does not quote the path, because a user may pass the key in its place.
fn read_api_key(path: PathBuf) -> Result<Vec<u8>> {
    let mut content = Vec::new();
    let read =
        std::fs::File::open(path).and_then(|file| file.take(API_KEY_BYTES_MAX as u64 + 1).read_to_end(&mut content));
    read.map_err(
        |why| error!(InvalidArgument, "--api-key-file cannot be read: {why}"; "name a file that contains the key"),
    )?;
    Ok(content)
}
