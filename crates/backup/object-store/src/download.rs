//! Reads a file of any size, and resumes when the connection breaks.
//!
//! Invariant: the pieces are consecutive bytes of one version of the file, and the end is reported only after its last byte.

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, TRANSFER_ENCODING};
use http::{HeaderMap, StatusCode};
use s3_client::client::{HttpResponse, HttpResponseBody};

use crate::response::not_s3;
use crate::s3::Bucket;
use crate::store::{StoreError, Trouble};
use crate::transfer::{Key, Transfer};

/// A file that is being read.
pub struct Download<'a> {
    transfer: &'a Transfer<'a>,
    key: Key,
    body: Option<HttpResponseBody>,
    received_bytes: u64,
    /// A chunked response states no size.
    total_bytes: Option<u64>,
    etag: Option<String>,
}

impl<'a> Download<'a> {
    /// Sends no request yet.
    pub fn new(transfer: &'a Transfer<'a>, key: Key) -> Download<'a> {
        Download {
            transfer,
            key,
            body: None,
            received_bytes: 0,
            total_bytes: None,
            etag: None,
        }
    }

    /// The next bytes. They are empty at the end of the file.
    pub fn next_piece(&mut self) -> Result<Bytes, StoreError> {
        if self.total_bytes == Some(self.received_bytes) {
            return Ok(Bytes::new());
        }
        self.transfer.retry(|bucket| {
            let piece = self.attempt(bucket);
            piece.map_err(|error| bucket.locate(error, "read", self.key.as_str()))
        })
    }

    /// The size of all pieces so far.
    pub fn received_bytes(&self) -> u64 {
        self.received_bytes
    }

    fn attempt(&mut self, bucket: &Bucket) -> Result<Bytes, StoreError> {
        let body = match self.body.take() {
            Some(body) => body,
            None => {
                let response = bucket.open(self.key.as_str(), self.received_bytes)?;
                match self.received_bytes {
                    0 => self.accept_beginning(&response)?,
                    _ => self.check_continuation(&response)?,
                }
                response.into_body()
            }
        };
        let (piece, body) = bucket.read(body)?;
        if piece.is_empty() && *self.total_bytes.get_or_insert(self.received_bytes) != self.received_bytes {
            return Err(StoreError::new(Trouble::Away, "the response ends before the file does"));
        }
        self.received_bytes += piece.len() as u64;
        self.body = Some(body);
        Ok(piece)
    }

    fn accept_beginning(&mut self, response: &HttpResponse) -> Result<(), StoreError> {
        let headers = response.headers();
        let is_html = text(headers, CONTENT_TYPE).is_some_and(|kind| kind.starts_with("text/html"));
        if response.status() != StatusCode::OK || is_html && !headers.contains_key("x-amz-request-id") {
            return Err(not_s3("it is not the file"));
        }
        self.total_bytes = text(headers, CONTENT_LENGTH).and_then(|length| length.parse().ok());
        if self.total_bytes.is_none() && text(headers, TRANSFER_ENCODING) != Some("chunked") {
            return Err(not_s3("it does not mark the end of the file"));
        }
        // A weak ETag does not promise equal bytes.
        self.etag = text(headers, ETAG)
            .filter(|etag| !etag.starts_with("W/"))
            .map(str::to_owned);
        Ok(())
    }

    fn check_continuation(&self, response: &HttpResponse) -> Result<(), StoreError> {
        let broken = |why| Err(StoreError::invalid(format!("the connection broke, and {why}")));
        let (Some(total), Some(etag)) = (self.total_bytes, &self.etag) else {
            return broken("the server gave no size and ETag to resume with");
        };
        if text(response.headers(), ETAG) != Some(etag) {
            return broken("the file has changed since");
        }
        let rest = format!("bytes {}-{}/{total}", self.received_bytes, total - 1);
        if response.status() != StatusCode::PARTIAL_CONTENT || text(response.headers(), CONTENT_RANGE) != Some(&rest) {
            return broken("the server does not send the rest of the file");
        }
        Ok(())
    }
}

fn text(headers: &HeaderMap, name: http::HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}
