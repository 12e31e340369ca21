//! A store that is read through signed URLs, without credentials.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use http::header::RANGE;
use s3_client::client::HttpRequestBody;

use crate::access::Route;
use crate::response::{self, S3Service};
use crate::store::{Creation, Store, StoreError, Trouble};
use crate::transport::{self, Client};

/// Objects of one server, each behind a URL of its own.
pub struct Links {
    service: S3Service,
    /// Scheme, host and port.
    server: String,
    links: BTreeMap<String, String>,
}

impl Links {
    /// A store of the one object behind `link`, under this name.
    pub fn new(name: &str, link: &str, route: Route<'_>) -> Result<Links, StoreError> {
        Ok(Links {
            service: S3Service {
                client: Client::new(&transport::parse_url("the link", link)?, route)?,
                encryption: None,
            },
            server: link.split_inclusive('/').take(3).collect(),
            links: [(name.to_owned(), link.to_owned())].into(),
        })
    }

    /// One more object, of the same server.
    pub fn add(&mut self, name: String, link: String) -> Result<(), StoreError> {
        if !link.starts_with(&self.server) {
            return Err(StoreError::new(
                Trouble::Access,
                format!("the link to {name} leads to another server"),
            ));
        }
        self.links.insert(name, link);
        Ok(())
    }

    fn read(&self, name: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>, StoreError> {
        let Some(link) = self.links.get(name) else {
            return Ok(None);
        };
        let mut request = http::Request::get(transport::parse_url("the link", link)?.as_str());
        if let Some(range) = range {
            request = request.header(RANGE, format!("bytes={}-{}", range.start, range.end - 1));
        }
        let request = request.body(HttpRequestBody::empty());
        let request = request.map_err(|error| StoreError::invalid(format!("the link is invalid: {error}")))?;
        let service = self.service.clone();
        let content =
            transport::block_on(async move { service.send(request).await.map(|response| response.into_body()) });
        response::object(content).map_err(|error| error.during(&format!("read {name} by its link")))
    }
}

fn only_read<T>() -> Result<T, StoreError> {
    Err(StoreError::new(Trouble::Denied, "a link only gives its objects"))
}

impl Store for Links {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        self.read(name, None)
    }

    fn get_range(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>, StoreError> {
        self.read(name, Some(range))
    }

    fn create(&self, _: &str, _: &Bytes) -> Result<Creation, StoreError> {
        only_read()
    }

    fn list(&self, _: &str) -> Result<Vec<String>, StoreError> {
        only_read()
    }

    fn remove(&self, _: &str) -> Result<(), StoreError> {
        only_read()
    }
}
