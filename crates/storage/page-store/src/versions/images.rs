//! Page images as blocks of a layer, which an import sends to unborn segments in place of log.

use units::{PageKey, Position};
use wire_format::SentPage;
use wire_format::message::{VersionCursor, Versions};

use super::runs::RunWriter;
use crate::cipher::Cipher;
use crate::key::{Key, Value, Version};

/// One part of a pass, with these pages as of `position`. Their keys must rise, also from part to part. A part without pages ends the pass.
///
/// The blocks are not encrypted. The node that takes them does that.
pub fn image_versions(pages: Vec<(PageKey, SentPage)>, position: Position) -> Versions {
    assert!(pages.is_sorted_by(|one, next| one.0 < next.0), "keys of a layer rise");
    let (plain, mut content) = (Cipher::default(), Vec::new());
    let mut writer = RunWriter::new(&plain, &mut content);
    for (key, page) in pages {
        let value = Value::Image(page.into());
        writer.push(&Key::Page(key), &Version { position, value });
    }
    let run = writer.finish();
    Versions {
        next: run.as_ref().map(|run| VersionCursor {
            key: run.last_key.clone(),
            above: position,
        }),
        runs: Vec::from_iter(run),
        content: content.into(),
        through: position,
        floor: position,
        splits: Vec::new(),
        bytes_expected: 0,
    }
}
