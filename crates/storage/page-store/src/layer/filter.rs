//! Page filters: which pages a block has versions of, so that a search reads no block in vain.
//!
//! A filter is exact. An empty one says nothing, and belongs to a block that was never decompressed here, or that has no pages.

use bytes::Bytes;
use units::PageKey;
use wire_format::CodecError;
use wire_format::codec::{Reader, Writer};

use crate::key::Key;

pub(super) const MAGIC: &[u8; 8] = b"BORFILT1";
/// The step that is followed by a whole key. Any other is one more than the distance from the previous page.
const OTHER_FORK: u64 = 0;

/// Builds the filter of one block after the other.
#[derive(Default)]
pub(super) struct FilterWriter {
    steps: Writer,
    previous: Option<PageKey>,
}

impl FilterWriter {
    /// Adds the block's next key. The first one is the block's first key.
    pub(super) fn add(&mut self, key: &Key) {
        let Key::Page(page) = *key else { return };
        let previous = self.previous.replace(page).unwrap_or(page);
        if previous.fork == page.fork && previous.block <= page.block {
            self.steps.varint(u64::from(page.block - previous.block) + 1);
        } else {
            self.steps.varint(OTHER_FORK);
            self.steps.page_key(page);
        }
    }

    /// The filter of the keys since the last call.
    pub(super) fn take(&mut self) -> Bytes {
        std::mem::take(self).steps.finish()
    }
}

/// Whether a block with this filter and this first key may have a key from `first` through `last`.
pub(super) fn may_have(filter: Bytes, block_first: &Key, (first, last): (&Key, &Key)) -> Result<bool, CodecError> {
    let (&Key::Page(mut page), Key::Page(first), Key::Page(last)) = (block_first, first, last) else {
        return Ok(true);
    };
    let (is_unknown, mut steps) = (filter.is_empty(), Reader::new(filter));
    while 0 < steps.remaining() {
        page = match steps.varint("filter")? {
            OTHER_FORK => steps.page_key("filter")?,
            step => {
                let block = u32::try_from(step - 1)
                    .ok()
                    .and_then(|distance| page.block.checked_add(distance));
                page.fork.page(block.ok_or(CodecError::Malformed("filter"))?)
            }
        };
        if *first <= page {
            return Ok(page <= *last);
        }
    }
    Ok(is_unknown)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use units::RelationKey;

    use super::*;

    fn key() -> impl Strategy<Value = Key> {
        (0..3_u32, prop_oneof![0..40_u32, u32::MAX - 2..=u32::MAX]).prop_map(|(relation, block)| {
            let relation = RelationKey {
                tablespace: 1,
                database: 1,
                relation,
            };
            Key::Page(relation.fork(0).page(block))
        })
    }

    proptest! {
        #[test]
        fn a_filter_is_exact(keys in prop::collection::btree_set(key(), 1..30), one in key(), other in key()) {
            let mut writer = FilterWriter::default();
            keys.iter().chain([&Key::FlushHeader]).for_each(|key| writer.add(key));
            let (filter, block_first) = (writer.take(), keys.first().unwrap());
            for (first, last) in [(&one, &one), ((&one).min(&other), (&one).max(&other))] {
                let expected = keys.range(first..=last).next().is_some();
                prop_assert_eq!(may_have(filter.clone(), block_first, (first, last)).unwrap(), expected);
            }
            prop_assert!(may_have(writer.take(), block_first, (&one, &one)).unwrap(), "an empty filter says nothing");
            prop_assert!(may_have(filter, block_first, (&one, &Key::FlushHeader)).unwrap());
        }
    }
}
