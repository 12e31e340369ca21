//! Pages of any engine on their way to or from a storage node, in the memory that they were made or received in.

use std::fmt;

use bytes::{Bytes, BytesMut};
use units::{Page, is_page_size};

use crate::codec::CodecError;

/// A page that others may hold, too: passing it on copies nothing.
#[derive(Clone, PartialEq, Eq)]
pub struct SentPage(Bytes);

impl SentPage {
    /// `None` unless these are as many bytes as a page of some engine has.
    pub fn new(bytes: Bytes) -> Option<SentPage> {
        is_page_size(bytes.len()).then_some(SentPage(bytes))
    }

    /// The bytes.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Whether nothing was ever written to it.
    pub fn is_zeroed(&self) -> bool {
        self.0.iter().all(|byte| *byte == 0)
    }

    /// A copy that does not keep the rest of its message in memory.
    pub fn detached(&self) -> SentPage {
        SentPage(Bytes::copy_from_slice(&self.0))
    }

    /// All of them, one after the other.
    pub(crate) fn join(pages: &[SentPage]) -> Bytes {
        if let [page] = pages {
            return page.0.clone();
        }
        let mut joined = BytesMut::with_capacity(pages.iter().map(|page| page.0.len()).sum());
        pages.iter().for_each(|page| joined.extend_from_slice(&page.0));
        joined.freeze()
    }

    /// The `count` pages that stand one after the other in `joined`.
    pub(crate) fn split(mut joined: Bytes, count: usize) -> Result<Vec<SentPage>, CodecError> {
        let page_bytes = joined.len().checked_div(count).unwrap_or(0);
        if page_bytes * count != joined.len() || (0 < count && !is_page_size(page_bytes)) {
            return Err(CodecError::Malformed("length of pages"));
        }
        Ok((0..count).map(|_| SentPage(joined.split_to(page_bytes))).collect())
    }
}

impl std::ops::Deref for SentPage {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl PartialEq<Page> for SentPage {
    fn eq(&self, page: &Page) -> bool {
        **self == **page
    }
}

impl From<Page> for SentPage {
    fn from(page: Page) -> SentPage {
        SentPage(Box::<[u8]>::from(page).into())
    }
}

impl From<SentPage> for Bytes {
    fn from(page: SentPage) -> Bytes {
        page.0
    }
}

impl fmt::Debug for SentPage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SentPage(first bytes {:02x?})", &self.0[..24])
    }
}
