//! A store that is read through signed URLs, without credentials.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;

use crate::http::{Client, range_header};
use crate::store::{Creation, Store, StoreError, Trouble};

/// Objects of one server, each behind a URL of its own.
pub struct Links {
    client: Client,
    /// Scheme, host and port.
    server: String,
    links: BTreeMap<String, String>,
}

impl Links {
    /// A store of the one object behind `link`, under this name.
    pub fn new(name: &str, link: &str, authorities: Option<&Path>) -> Result<Links, StoreError> {
        Ok(Links {
            client: Client::new(link, authorities)?,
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
}

fn only_read<T>() -> Result<T, StoreError> {
    Err(StoreError::new(Trouble::Denied, "a link only gives its objects"))
}

impl Store for Links {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        let Some(link) = self.links.get(name) else {
            return Ok(None);
        };
        let what = format!("read {name} by its link");
        self.client.ask(&what, ("GET", link), &Vec::new(), None)?.object(&what)
    }

    fn get_range(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>, StoreError> {
        let Some(link) = self.links.get(name) else {
            return Ok(None);
        };
        let what = format!("read {name} by its link");
        let answer = self.client.ask(&what, ("GET", link), &range_header(&range), None)?;
        answer.range(&what, range)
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
