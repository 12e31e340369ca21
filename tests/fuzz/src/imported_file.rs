//! The files that `aws_s3` imports.

use std::io::Read;

use model_gateway::FileDecoder;

/// The result does not depend on where a read ends.
pub(crate) fn decode(data: &[u8]) {
    let (first, second) = data.split_at(data.len() / 2);
    assert_eq!(content(data), content(first.chain(second)));
}

fn content(stored: impl Read) -> Option<Vec<u8>> {
    let (mut decoder, mut content) = (FileDecoder::new(stored).ok()?, Vec::new());
    while let piece @ [_, ..] = decoder.next_piece().ok()?.as_slice() {
        content.extend_from_slice(piece);
    }
    Some(content)
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let gzip = b"\x1f\x8b\x08\0\0\0\0\0\0\x03\x4b\x04\0\x43\xbe\xb7\xe8\x01\0\0\0";
    vec![
        gzip.repeat(2),
        b"\xef\xbb\xbfa\n".into(),
        b"\xff\xfea\0\x3c\xd8\x0d\xdf".into(),
        b"\xfe\xff\0a\0\n".into(),
    ]
}
