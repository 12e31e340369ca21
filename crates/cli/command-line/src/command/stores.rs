//! The options that describe how a bucket is reached. None of them takes a secret.

use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Args;
use control_api::backups::{EncryptionKind, SourceKind, StoreOptions};

use super::values::on_or_off;

/// How a bucket is reached.
#[derive(Args, Default)]
#[command(next_help_heading = "Bucket options")]
pub struct AccessArguments {
    /// The bucket's server, such as https://s3.example.com [default: AWS_ENDPOINT_URL, or Amazon's]
    #[arg(long, value_name = "URL", alias = "endpoint-url")]
    #[allow(rustdoc::bare_urls, reason = "it is a line of --help")]
    endpoint: Option<String>,
    /// The bucket's region [default: AWS_REGION, or us-east-1]
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// Whether the bucket's name is in the path of URLs [default: on with an endpoint]
    #[arg(long, value_name = "ON|OFF", value_parser = on_or_off)]
    path_style: Option<bool>,
    /// A file with aws_access_key_id and aws_secret_access_key [default: the environment]
    #[arg(long, value_name = "FILE")]
    credentials: Option<PathBuf>,
    /// A profile of that file, or of ~/.aws/credentials [default: AWS_PROFILE]
    #[arg(long, value_name = "NAME")]
    profile: Option<String>,
    /// Use environment, stored, or renewable: file, instance, container, web-identity
    #[arg(long, value_name = "KIND", value_parser = source_kind)]
    credential_source: Option<SourceKind>,
    /// Trusted certificates [default: AWS_CA_BUNDLE, or the system's]
    #[arg(long, value_name = "FILE", alias = "ca-bundle")]
    authorities: Option<PathBuf>,
    /// An HTTP proxy, none, or environment [default: HTTPS_PROXY, HTTP_PROXY, NO_PROXY]
    #[arg(long, value_name = "URL")]
    proxy: Option<String>,
    /// Whether uploads carry a checksum header, which Object Lock requires [default: on]
    #[arg(long, value_name = "ON|OFF", value_parser = on_or_off)]
    checksums: Option<bool>,
    /// Server-side encryption that uploads request: aes256, kms, none [default: none]
    #[arg(long, value_name = "KIND", value_parser = encryption_kind)]
    sse: Option<EncryptionKind>,
    /// The ID, ARN or alias of a KMS key; implies --sse kms
    #[arg(long, value_name = "KEY", alias = "sse-kms-key-id", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    sse_kms_key: Option<String>,
}

impl AccessArguments {
    /// These options, with the part of this process's environment that concerns stores.
    pub fn options(&self) -> Result<StoreOptions> {
        let variables =
            std::env::vars_os().map(|(name, value)| (name.display().to_string(), value.display().to_string()));
        let working_directory = match std::env::current_dir() {
            // Only a relative path needs the directory, which may have been deleted.
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            directory => Some(directory.context("find the working directory")?),
        };
        Ok(StoreOptions {
            environment: variables
                .filter(|(name, _)| StoreOptions::reads_variable(name))
                .collect(),
            working_directory,
            ..self.without_environment()
        })
    }

    /// The names of the options that are on the command line.
    pub fn given(&self) -> impl Iterator<Item = &'static str> {
        self.without_environment().given()
    }

    fn without_environment(&self) -> StoreOptions {
        StoreOptions {
            endpoint: self.endpoint.clone(),
            region: self.region.clone(),
            path_style: self.path_style,
            credentials: self.credentials.clone(),
            profile: self.profile.clone(),
            credential_source: self.credential_source,
            authorities: self.authorities.clone(),
            proxy: self.proxy.clone(),
            checksums: self.checksums,
            sse: self.sse,
            sse_kms_key: self.sse_kms_key.clone(),
            ..StoreOptions::default()
        }
    }
}

/// The URL of a store. The operation checks what follows the scheme.
pub fn url(text: &str) -> Result<String, &'static str> {
    match text.starts_with("s3://") || text.starts_with("file:///") {
        true => Ok(text.to_owned()),
        false => Err("a store is s3://BUCKET/PREFIX or file:///FOLDER, with three slashes"),
    }
}

pub(super) fn source_kind(text: &str) -> Result<SourceKind, &'static str> {
    match text.to_lowercase().as_str() {
        "environment" => Ok(SourceKind::Environment),
        "file" => Ok(SourceKind::File),
        "instance" => Ok(SourceKind::Instance),
        "container" => Ok(SourceKind::Container),
        "web-identity" => Ok(SourceKind::WebIdentity),
        "stored" => Ok(SourceKind::Stored),
        _ => Err("environment, stored, file, instance, container or web-identity"),
    }
}

fn encryption_kind(text: &str) -> Result<EncryptionKind, &'static str> {
    match text.to_lowercase().as_str() {
        "aes256" => Ok(EncryptionKind::Aes256),
        "kms" | "aws:kms" => Ok(EncryptionKind::Kms),
        "none" | "off" => Ok(EncryptionKind::None),
        _ => Err("aes256, kms or none"),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    #[command(no_binary_name = true)]
    struct CommandLine {
        #[command(flatten)]
        access: AccessArguments,
    }

    #[test]
    fn every_option_reaches_the_request() {
        let line = "--endpoint e --region r --path-style on --credentials c --profile p --credential-source Web-Identity \
            --authorities a --proxy x --checksums off --sse aws:kms --sse-kms-key k";
        let options = CommandLine::parse_from(line.split(' ')).access.options().unwrap();
        assert!(options.given().eq(line.split(' ').step_by(2)));
        assert_eq!(options.credential_source, Some(SourceKind::WebIdentity));
        assert_eq!(options.sse, Some(EncryptionKind::Kms));
        assert!(!options.environment.contains_key("PATH"));
    }
}
