//! The options that describe how a bucket is reached. None of them takes a secret.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use crate::command::values::on_or_off;

/// How a bucket is reached.
#[derive(Args, Default)]
#[command(next_help_heading = "A bucket")]
pub struct AccessArguments {
    /// Its server, such as https://s3.example.com [default: AWS_ENDPOINT_URL, or Amazon's]
    #[arg(long, value_name = "URL", alias = "endpoint-url")]
    #[allow(rustdoc::bare_urls, reason = "it is a line of --help")]
    pub(super) endpoint: Option<String>,
    /// Its region [default: AWS_REGION, or us-east-1]
    #[arg(long, value_name = "NAME")]
    pub(super) region: Option<String>,
    /// Whether its name is in the path of URLs [default: on with an endpoint]
    #[arg(long, value_name = "ON|OFF", value_parser = on_or_off)]
    pub(super) path_style: Option<bool>,
    /// A file with aws_access_key_id and aws_secret_access_key [default: the environment]
    #[arg(long, value_name = "FILE")]
    pub(super) credentials: Option<PathBuf>,
    /// A profile of that file, or of ~/.aws/credentials [default: AWS_PROFILE]
    #[arg(long, value_name = "NAME")]
    pub(super) profile: Option<String>,
    /// Use environment, or renewable credentials: file, instance, container, web-identity
    #[arg(long, value_name = "KIND", hide_possible_values = true, ignore_case = true)]
    pub(super) credential_source: Option<SourceKind>,
    /// Trusted certificates [default: AWS_CA_BUNDLE, or the system's]
    #[arg(long, value_name = "FILE", alias = "ca-bundle")]
    pub(super) authorities: Option<PathBuf>,
    /// An HTTP proxy, none, or environment [default: HTTPS_PROXY, HTTP_PROXY, NO_PROXY]
    #[arg(long, value_name = "URL")]
    pub(super) proxy: Option<String>,
    /// Whether uploads carry a checksum header, which Object Lock requires [default: on]
    #[arg(long, value_name = "ON|OFF", value_parser = on_or_off)]
    pub(super) checksums: Option<bool>,
    /// Server-side encryption that uploads request: aes256, kms, none [default: none]
    #[arg(long, value_name = "KIND", hide_possible_values = true, ignore_case = true)]
    pub(super) sse: Option<EncryptionKind>,
    /// The ID, ARN or alias of a KMS key; implies --sse kms
    #[arg(long, value_name = "KEY", alias = "sse-kms-key-id", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(super) sse_kms_key: Option<String>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(super) enum SourceKind {
    Environment,
    File,
    Instance,
    Container,
    WebIdentity,
}

#[derive(Clone, Copy, ValueEnum)]
pub(super) enum EncryptionKind {
    Aes256,
    #[value(alias = "aws:kms")]
    Kms,
    #[value(alias = "off")]
    None,
}

impl AccessArguments {
    /// The names of the options that are on the command line.
    pub(in crate::command) fn given(&self) -> impl Iterator<Item = &'static str> {
        // The pattern is exhaustive, so that a new option cannot be forgotten here.
        let AccessArguments {
            endpoint,
            region,
            path_style,
            credentials,
            profile,
            credential_source,
            authorities,
            proxy,
            checksums,
            sse,
            sse_kms_key,
        } = self;
        let options = [
            endpoint.as_ref().and(Some("--endpoint")),
            region.as_ref().and(Some("--region")),
            path_style.and(Some("--path-style")),
            credentials.as_ref().and(Some("--credentials")),
            profile.as_ref().and(Some("--profile")),
            credential_source.and(Some("--credential-source")),
            authorities.as_ref().and(Some("--authorities")),
            proxy.as_ref().and(Some("--proxy")),
            checksums.and(Some("--checksums")),
            sse.and(Some("--sse")),
            sse_kms_key.as_ref().and(Some("--sse-kms-key")),
        ];
        options.into_iter().flatten()
    }
}
