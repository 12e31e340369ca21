//! Checks of successful responses, before the S3 library reads them.
//!
//! The library is too lenient in some respects: it reads a gateway's maintenance page as an object or as an empty listing. In
//! others it is too strict: it requires metadata that minimal servers omit, and that a backup does not use.

use std::ops::Range;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, LAST_MODIFIED, RANGE};
use http::{HeaderValue, Method, Response, StatusCode};
use s3_client::client::{HttpError, HttpRequest, HttpResponse, HttpService};

use crate::failure::{Failure, ObjectState, element};
use crate::store::{StoreError, Trouble, part_of};
use crate::transport::Client;

const ENCRYPTION: &str = "x-amz-server-side-encryption";
/// The elements that the library requires of each listed object, with placeholders.
const UNUSED_ELEMENTS: [(&str, &str); 2] = [("Size", "0"), ("LastModified", "1970-01-01T00:00:00Z")];

/// Connections to a server that is expected to speak S3.
#[derive(Clone, Debug)]
pub(crate) struct S3Service {
    pub(crate) client: Client,
    /// The server-side encryption that every upload and every part of one must confirm.
    pub(crate) encryption: Option<HeaderValue>,
}

impl S3Service {
    /// Sends a request once. The response to a range request contains only that range.
    pub(crate) async fn send(&self, request: HttpRequest) -> Result<Response<Bytes>, Failure> {
        let (method, range) = (request.method().clone(), requested_range(&request));
        let is_listing = request.uri().query().is_some_and(|query| query.contains("list-type="));
        let mut response = self.client.send(request).await?;
        match method {
            Method::PUT => check_upload(&response, self.encryption.as_ref())?,
            Method::POST => check_multipart(&mut response)?,
            Method::GET if is_listing => *response.body_mut() = complete_listing(response.body())?,
            _ if is_web_page(&response) => return Err(not_s3("it is a web page").into()),
            _ => {}
        }
        if let Some(range) = range {
            complete_range(&mut response, range)?;
        }
        let length = response.body().len().into();
        response.headers_mut().insert(CONTENT_LENGTH, length);
        response.headers_mut().remove(LAST_MODIFIED);
        Ok(response)
    }
}

#[async_trait::async_trait]
impl HttpService for S3Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        Ok(self.send(request).await?.map(Into::into))
    }
}

/// The result of a read, as a [`Store`](crate::store::Store) reports it.
pub(crate) fn object(content: Result<Bytes, Failure>) -> Result<Option<Bytes>, StoreError> {
    content.map(Some).or_else(|failure| match failure.object {
        Some(ObjectState::Absent) => Ok(None),
        Some(ObjectState::EndsBeforeRange) => Ok(Some(Bytes::new())),
        _ => Err(failure.error),
    })
}

pub(crate) fn not_s3(why: &str) -> StoreError {
    StoreError::new(
        Trouble::Away,
        format!("the response is not that of an S3 server: {why}"),
    )
    .with_hint("check the endpoint, and whether a gateway or proxy responds in place of the store")
}

/// No object of a backup begins like a web page, whatever type the store gives it.
fn is_web_page(response: &Response<Bytes>) -> bool {
    let (headers, body) = (response.headers(), response.body().trim_ascii_start());
    let is_html = headers
        .get(CONTENT_TYPE)
        .is_some_and(|value| value.as_bytes().starts_with(b"text/html"));
    is_html && !body.is_empty() && (body.starts_with(b"<") || !headers.contains_key(ETAG))
}

fn check_upload(response: &Response<Bytes>, encryption: Option<&HeaderValue>) -> Result<(), StoreError> {
    // A static maintenance page has an ETag, too.
    if !response.headers().contains_key(ETAG) || !response.body().trim_ascii().is_empty() {
        return Err(not_s3("an upload is confirmed with an ETag and no content"));
    }
    if encryption.is_some() && response.headers().get(ENCRYPTION) != encryption {
        let error = StoreError::invalid("the server did not confirm the requested server-side encryption");
        return Err(error.with_hint("enable that encryption on the server, or use --sse none"));
    }
    Ok(())
}

/// S3 sends the status 200 before it has completed a multipart upload, and reports a later error in the body.
fn check_multipart(response: &mut Response<Bytes>) -> Result<(), Failure> {
    let body = String::from_utf8_lossy(response.body());
    if body.contains("</CompleteMultipartUploadResult>") {
        // The library would take a key that contains the name of an error for that error.
        *response.body_mut() = "<CompleteMultipartUploadResult><ETag>0</ETag></CompleteMultipartUploadResult>".into();
    } else if element(&body, "Code").is_some() {
        *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        return Err(Failure::of_response(response));
    } else if element(&body, "UploadId").is_none() {
        return Err(not_s3("it neither begins nor completes an upload").into());
    }
    Ok(())
}

fn complete_listing(body: &[u8]) -> Result<Bytes, StoreError> {
    let mut listing = String::from_utf8_lossy(body).into_owned();
    if !listing.contains("</ListBucketResult>") {
        return Err(not_s3("it is not a complete listing"));
    }
    if element(&listing, "IsTruncated") == Some("true")
        && element(&listing, "NextContinuationToken").is_none_or(str::is_empty)
    {
        return Err(not_s3("the listing is truncated and has no continuation token"));
    }
    for (name, value) in UNUSED_ELEMENTS {
        if element(&listing, name).is_none() {
            listing = listing.replace("</Contents>", &format!("<{name}>{value}</{name}></Contents>"));
        }
    }
    Ok(listing.into())
}

fn requested_range(request: &HttpRequest) -> Option<Range<u64>> {
    let text = request.headers().get(RANGE)?.to_str().ok()?;
    let (first, last) = text.strip_prefix("bytes=")?.split_once('-')?;
    Some(first.parse().ok()?..last.parse::<u64>().ok()?.checked_add(1)?)
}

fn complete_range(response: &mut Response<Bytes>, range: Range<u64>) -> Result<(), Failure> {
    // A server may send the whole object instead (RFC 9110, section 14.2).
    if response.status() != StatusCode::PARTIAL_CONTENT {
        *response.body_mut() = part_of(response.body(), range.clone());
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        response.headers_mut().remove(CONTENT_RANGE);
    }
    if response.body().is_empty() {
        return Err(Failure {
            error: StoreError::invalid("the object ends before the range"),
            object: Some(ObjectState::EndsBeforeRange),
        });
    }
    let end = range.start.saturating_add(response.body().len() as u64);
    let received = HeaderValue::try_from(format!("bytes {}-{}/{end}", range.start, end - 1));
    response
        .headers_mut()
        .entry(CONTENT_RANGE)
        .or_insert(received.expect("numbers are valid in a header"));
    Ok(())
}
