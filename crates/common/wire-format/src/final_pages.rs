//! Pages that no log gives back as they are: what the library notes when PostgreSQL has ended in an orderly way, for the instance
//! process, which logs them.

use bytes::Bytes;
use units::{PAGE_BYTES, Page, PageKey};

use crate::CodecError;
use crate::codec::{Reader, Writer};

/// The file in the data directory. It is there only after an orderly end that left such pages, and then it is whole.
pub const FILE: &str = "borealis_final_pages";

/// One page, as it stands in the file.
pub fn encode(key: PageKey, page: &[u8; PAGE_BYTES]) -> Bytes {
    let mut writer = Writer::with_capacity(PAGE_BYTES + 32);
    writer.page_key(key);
    writer.raw(page);
    writer.finish()
}

/// All pages of the file.
pub fn decode(file: Bytes) -> Result<Vec<(PageKey, Page)>, CodecError> {
    let mut reader = Reader::new(file);
    let mut pages = Vec::new();
    while reader.remaining() != 0 {
        let key = reader.page_key("page key")?;
        let bytes = reader.take(PAGE_BYTES, "page")?;
        pages.push((key, Page::from_bytes(&bytes).ok_or(CodecError::Short("page"))?));
    }
    Ok(pages)
}

#[cfg(test)]
mod tests {
    use units::{RelationKey, fork};

    use super::*;

    #[test]
    fn pages_come_back_in_their_order_and_half_a_page_is_an_error() {
        let relation = RelationKey {
            tablespace: 1663,
            database: 5,
            relation: 16384,
        };
        let keys = [
            relation.fork(fork::MAIN).page(0),
            relation.fork(fork::FREE_SPACE).page(70_000),
        ];
        let encoded = keys.map(|key| encode(key, &[key.fork.fork + 1; PAGE_BYTES])).concat();
        let pages = decode(encoded.clone().into()).expect("it was encoded");
        let told = pages.iter().map(|(key, page)| (*key, page.bytes()[0]));
        assert_eq!(told.collect::<Vec<_>>(), [(keys[0], 1), (keys[1], 2)]);
        assert!(decode(encoded[..encoded.len() - 1].to_vec().into()).is_err());
        assert_eq!(decode(Bytes::new()), Ok(Vec::new()));
    }
}
