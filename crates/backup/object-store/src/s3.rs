//! A store in an S3 bucket, on top of the `object_store` library.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::HeaderValue;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Url;
use s3_client::aws::{AmazonS3, AmazonS3Builder, AwsAuthorizer, Checksum};
use s3_client::client::{HttpRequestBody, HttpResponse, HttpResponseBody};
use s3_client::list::{PaginatedListOptions, PaginatedListStore};
use s3_client::path::Path;
use s3_client::signer::Signer;
use s3_client::{ObjectStore, ObjectStoreExt, PutMode};

use crate::access::{Access, Encryption};
use crate::credentials::Keyring;
use crate::failure::{Failure, ObjectState};
use crate::response::{self, S3Service};
use crate::store::{Creation, Store, StoreError};
use crate::transport::{self, Client};

/// No server accepts a signed URL for longer.
pub const LINK_SECONDS_MAX: u64 = 7 * 86_400;
/// Signature Version 4 prescribes this encoding of a key.
const ESCAPED_IN_PATHS: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'/');

/// The objects below a prefix. Each request is attempted once.
pub struct Bucket {
    library: AmazonS3,
    keyring: Arc<Keyring>,
    client: Client,
    url: Url,
    region: String,
    bucket: String,
    prefix: String,
}

impl Bucket {
    /// `prefix` is empty, or ends with a slash.
    pub fn new(bucket: &str, prefix: &str, access: &Access) -> Result<Bucket, StoreError> {
        let url = bucket_url(bucket, access)?;
        let keyring = Arc::new(Keyring::new(access)?);
        let client = Client::new(&url, access.route())?;
        let service = S3Service {
            client: client.clone(),
            encryption: access.encryption.as_ref().map(algorithm).map(HeaderValue::from_static),
        };
        let mut builder = transport::library(service)
            .with_credentials(keyring.clone())
            .with_bucket_name(bucket)
            .with_region(access.signing_region())
            // In this mode the library takes the endpoint for the URL of the bucket itself.
            .with_virtual_hosted_style_request(true)
            .with_endpoint(url.as_str().trim_end_matches('/'))
            .with_disable_bulk_delete(true);
        if access.checksums {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        if let Some(encryption) = &access.encryption {
            builder = with_encryption(builder, encryption);
        }
        Ok(Bucket {
            library: builder
                .build()
                .map_err(|error| StoreError::invalid(error.to_string()))?,
            keyring,
            client,
            url,
            region: access.signing_region().to_owned(),
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
        })
    }

    fn path(&self, name: &str) -> Result<Path, StoreError> {
        Path::parse(format!("{}{name}", self.prefix)).map_err(|error| StoreError::invalid(error.to_string()))
    }

    pub(crate) fn request<T, F>(
        &self,
        verb: &str,
        name: &str,
        request: impl FnOnce(AmazonS3, Path) -> F,
    ) -> Result<T, Failure>
    where
        T: Send + 'static,
        F: Future<Output = s3_client::Result<T>> + Send + 'static,
    {
        self.keyring.renew()?;
        transport::block_on(request(self.library.clone(), self.path(name)?)).map_err(|Failure { error, object }| {
            let error = self.locate(error, verb, name);
            Failure { error, object }
        })
    }

    /// Adds the object and the server to an error.
    pub(crate) fn locate(&self, error: StoreError, verb: &str, name: &str) -> StoreError {
        let (bucket, prefix, host) = (&self.bucket, &self.prefix, self.url.authority());
        error.during(&format!("{verb} s3://{bucket}/{prefix}{name} at {host}"))
    }

    /// Requests an object from this offset on. The library only signs, because its responses are read into memory first.
    pub(crate) fn open(&self, name: &str, offset: u64) -> Result<HttpResponse, StoreError> {
        let path = utf8_percent_encode(self.path(name)?.as_ref(), ESCAPED_IN_PATHS).to_string();
        let mut request = http::Request::get(format!("{}/{path}", self.url.as_str().trim_end_matches('/')));
        if 0 < offset {
            request = request.header(http::header::RANGE, format!("bytes={offset}-"));
        }
        let invalid = || StoreError::invalid("a credential or a name is not valid in an HTTP request");
        let mut request = request.body(HttpRequestBody::empty()).map_err(|_| invalid())?;
        self.keyring.renew()?;
        let credentials = self.keyring.current().expect("the credentials have just been renewed");
        let authorizer = AwsAuthorizer::new(&credentials, "s3", &self.region);
        authorizer.try_authorize(&mut request, None).map_err(|_| invalid())?;
        let client = self.client.clone();
        Ok(transport::block_on(async move { client.open(request).await })?)
    }

    /// Waits for the next bytes of an open object, and returns them with the rest.
    pub(crate) fn read(&self, mut body: HttpResponseBody) -> Result<(Bytes, HttpResponseBody), StoreError> {
        let client = self.client.clone();
        Ok(transport::block_on(async move {
            client.read(&mut body).await.map(|piece| (piece, body))
        })?)
    }
}

fn bucket_url(bucket: &str, access: &Access) -> Result<Url, StoreError> {
    let region = access.signing_region();
    if region.is_empty()
        || !region
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter))
    {
        return Err(StoreError::invalid(
            "a region has letters, digits and dashes, such as eu-central-1",
        ));
    }
    let endpoint = access.endpoint.clone().unwrap_or_else(|| access.amazon_endpoint("s3"));
    let mut url = transport::parse_endpoint(&endpoint)?;
    // No wildcard certificate matches a host name that begins with a dotted bucket name.
    if access
        .path_style
        .unwrap_or(access.endpoint.is_some() || bucket.contains('.'))
    {
        url.set_path(&format!("{}/{bucket}", url.path().trim_end_matches('/')));
    } else {
        let host = url.domain().map(|domain| format!("{bucket}.{domain}"));
        if host.is_none() || url.set_host(host.as_deref()).is_err() {
            return Err(
                StoreError::invalid("the bucket's name cannot be part of this endpoint's host name")
                    .with_hint("use --path-style on"),
            );
        }
    }
    Ok(url)
}

fn with_encryption(builder: AmazonS3Builder, encryption: &Encryption) -> AmazonS3Builder {
    let setting = "aws_server_side_encryption"
        .parse()
        .expect("the library has this setting");
    match encryption {
        Encryption::Kms { key: Some(key) } => builder.with_sse_kms_encryption(key),
        _ => builder.with_config(setting, algorithm(encryption)),
    }
}

fn algorithm(encryption: &Encryption) -> &'static str {
    match encryption {
        Encryption::Aes256 => "AES256",
        Encryption::Kms { .. } => "aws:kms",
    }
}

impl Store for Bucket {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        response::object(self.request(
            "read",
            name,
            |s3, path| async move { s3.get(&path).await?.bytes().await },
        ))
    }

    fn get_range(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>, StoreError> {
        response::object(self.request("read", name, |s3, path| async move { s3.get_range(&path, range).await }))
    }

    fn create(&self, name: &str, content: &Bytes) -> Result<Creation, StoreError> {
        let payload = content.clone().into();
        let written = self.request("write", name, |s3, path| async move {
            s3.put_opts(&path, payload, PutMode::Create.into()).await
        });
        match written {
            Ok(_) => Ok(Creation::Made),
            Err(failure) if failure.object == Some(ObjectState::Exists) => Ok(Creation::Exists),
            Err(failure) => Err(failure.error),
        }
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        let (prefix, mut names, mut page_token) = (format!("{}{folder}/", self.prefix), Vec::new(), None);
        loop {
            let options = PaginatedListOptions {
                page_token,
                ..PaginatedListOptions::default()
            };
            let page = self.request("list", folder, |s3, path| async move {
                s3.list_paginated(Some(&format!("{path}/")), options).await
            });
            let page = page.map_err(|failure| failure.error)?;
            let files = page
                .result
                .objects
                .iter()
                .filter_map(|object| object.location.as_ref().strip_prefix(&prefix));
            names.extend(files.map(|file| format!("{folder}/{file}")));
            page_token = page.page_token.filter(|token| !token.is_empty());
            if page_token.is_none() {
                return Ok(names);
            }
        }
    }

    fn folders(&self) -> Result<Vec<String>, StoreError> {
        let listed = self.request("list", "", |s3, path| async move {
            s3.list_with_delimiter(Some(&path)).await
        });
        let listed = listed.map_err(|failure| failure.error)?;
        // A server that ignores the delimiter lists all objects instead.
        let of_objects = listed
            .objects
            .iter()
            .filter_map(|object| Some(object.location.as_ref().strip_prefix(&self.prefix)?.split_once('/')?.0));
        let folders = BTreeSet::from_iter(
            listed
                .common_prefixes
                .iter()
                .filter_map(Path::filename)
                .chain(of_objects),
        );
        Ok(folders.into_iter().map(str::to_owned).collect())
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        match self.request("remove", name, |s3, path| async move { s3.delete(&path).await }) {
            Err(failure) if failure.object != Some(ObjectState::Absent) => Err(failure.error),
            _ => Ok(()),
        }
    }

    /// Signs with the credentials of the last request, so it cannot fail once a request has succeeded.
    fn link(&self, name: &str, seconds: u64) -> Option<String> {
        if self.keyring.current().is_none() {
            self.keyring.renew().ok()?;
        }
        let (s3, path, lifetime) = (
            self.library.clone(),
            self.path(name).ok()?,
            Duration::from_secs(seconds),
        );
        let url = transport::block_on(async move { s3.signed_url(http::Method::GET, &path, lifetime).await });
        url.ok().map(String::from)
    }

    fn is_remote(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bucket_is_in_the_host_name_or_in_the_path() {
        let url = |bucket, endpoint: Option<&str>, path_style| {
            let endpoint = endpoint.map(str::to_owned);
            bucket_url(
                bucket,
                &Access {
                    endpoint,
                    path_style,
                    ..Access::default()
                },
            )
            .map(String::from)
        };
        for (bucket, endpoint, path_style, expected) in [
            ("b", None, None, "https://b.s3.us-east-1.amazonaws.com/"),
            ("a.b", None, None, "https://s3.us-east-1.amazonaws.com/a.b"),
            ("b", Some("http://[::1]:9000/"), None, "http://[::1]:9000/b"),
            (
                "b",
                Some("https://localhost:443/v1/s3/"),
                None,
                "https://localhost/v1/s3/b",
            ),
            (
                "b",
                Some("https://localhost:9000"),
                Some(false),
                "https://b.localhost:9000/",
            ),
        ] {
            assert_eq!(url(bucket, endpoint, path_style).unwrap(), expected);
        }
        for wrong in [
            "localhost:9000",
            "ftp://localhost",
            "http://key:hush@localhost",
            "http://localhost?hush",
            "http://127.0.0.1",
        ] {
            assert!(
                !url("b", Some(wrong), Some(false))
                    .expect_err(wrong)
                    .what
                    .contains("hush")
            );
        }
    }
}
