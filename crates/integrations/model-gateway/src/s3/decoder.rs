//! Turns a stored file into the bytes that `COPY` reads. It recognizes gzip and byte-order marks by the content.
//!
//! Invariant: the text before an invalid character is returned before the error, so that `COPY` names the right line.

use std::io::{self, Cursor, Read};

use flate2::read::MultiGzDecoder;
use service_messages::s3::{Encoding, PIECE_BYTES};
use service_messages::{Class, Failure};

/// The length of the longest signature that is recognized.
const HEAD_BYTES: u64 = 3;

/// Decompresses a file and converts UTF-16, in constant memory.
pub struct FileDecoder<'a> {
    source: Box<dyn Read + 'a>,
    encoding: Encoding,
    utf16: Option<Utf16>,
}

struct Utf16 {
    unit_of: fn([u8; 2]) -> u16,
    unconverted: Vec<u8>,
}

impl<'a> FileDecoder<'a> {
    /// Reads the first bytes. The errors of `stored` must wrap a [`Failure`].
    pub fn new(stored: impl Read + 'a) -> Result<FileDecoder<'a>, Failure> {
        let mut source: Box<dyn Read + 'a> = Box::new(stored);
        let mut head = read_head(&mut source)?;
        if head.starts_with(&[0x1f, 0x8b]) {
            source = Box::new(MultiGzDecoder::new(Cursor::new(head).chain(source)));
            head = read_head(&mut source)?;
        }
        let (text, encoding, utf16) = match head.as_slice() {
            [0xef, 0xbb, 0xbf, text @ ..] => (text, Encoding::Utf8, None),
            [0xff, 0xfe, text @ ..] => (text, Encoding::Utf8, Some(Utf16::new(u16::from_le_bytes))),
            [0xfe, 0xff, text @ ..] => (text, Encoding::Utf8, Some(Utf16::new(u16::from_be_bytes))),
            text => (text, Encoding::Unknown, None),
        };
        Ok(FileDecoder {
            source: Box::new(Cursor::new(text.to_vec()).chain(source)),
            encoding,
            utf16,
        })
    }

    /// The encoding of the pieces.
    pub fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// The next bytes. They are empty only at the end of an intact file.
    pub fn next_piece(&mut self) -> Result<Vec<u8>, Failure> {
        loop {
            let mut piece = vec![0; PIECE_BYTES];
            let count = self.source.read(&mut piece).map_err(explain)?;
            piece.truncate(count);
            if let Some(utf16) = &mut self.utf16 {
                piece = utf16.convert(&piece)?.into_bytes();
            }
            if count == 0 || !piece.is_empty() {
                return Ok(piece);
            }
        }
    }
}

impl Utf16 {
    fn new(unit_of: fn([u8; 2]) -> u16) -> Utf16 {
        let unconverted = Vec::new();
        Utf16 { unit_of, unconverted }
    }

    /// Returns the characters that are complete. An empty piece ends the file.
    fn convert(&mut self, piece: &[u8]) -> Result<String, Failure> {
        const CHARACTER_BYTES_MAX: usize = 4;
        self.unconverted.extend_from_slice(piece);
        let units = self.unconverted.as_chunks().0.iter().copied().map(self.unit_of);
        let (mut text, mut converted_bytes) = (String::new(), 0);
        for character in char::decode_utf16(units).map_while(Result::ok) {
            text.push(character);
            converted_bytes += 2 * character.len_utf16();
        }
        self.unconverted.drain(..converted_bytes);
        let incomplete_bytes_max = if piece.is_empty() { 0 } else { CHARACTER_BYTES_MAX - 1 };
        if text.is_empty() && incomplete_bytes_max < self.unconverted.len() {
            let failure = Failure::new(
                Class::InvalidInput,
                "the file has an invalid or incomplete UTF-16 character",
            );
            return Err(failure.hint("Correct the line, or save the file as UTF-8."));
        }
        Ok(text)
    }
}

fn read_head(source: impl Read) -> Result<Vec<u8>, Failure> {
    let mut head = Vec::new();
    source.take(HEAD_BYTES).read_to_end(&mut head).map_err(explain)?;
    Ok(head)
}

fn explain(error: io::Error) -> Failure {
    error.downcast().unwrap_or_else(|error| {
        Failure::new(
            Class::InvalidInput,
            format!("the gzip file is truncated or corrupt: {error}"),
        )
        .hint("Check it with `gzip --test`, and upload it again.")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "1,Zoë 🌍\r\n2,b";

    fn decode(stored: impl Read) -> Result<Vec<u8>, Failure> {
        let (mut decoder, mut text) = (FileDecoder::new(stored)?, Vec::new());
        while let piece @ [_, ..] = decoder.next_piece()?.as_slice() {
            text.extend_from_slice(piece);
        }
        Ok(text)
    }

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut packed = Vec::new();
        flate2::read::GzEncoder::new(content, flate2::Compression::fast())
            .read_to_end(&mut packed)
            .unwrap();
        packed
    }

    fn forms() -> Vec<Vec<u8>> {
        let marked = format!("\u{feff}{TEXT}");
        let [little, big] =
            [u16::to_le_bytes, u16::to_be_bytes].map(|bytes| marked.encode_utf16().flat_map(bytes).collect());
        let plain: [Vec<u8>; 4] = [TEXT.into(), marked.into(), little, big];
        let packed = plain
            .each_ref()
            .map(|form| [&form[..1], &[], &form[1..]].map(gzip).concat());
        [plain, packed].concat()
    }

    #[test]
    fn every_form_gives_the_same_text_wherever_a_read_ends() {
        for form in forms() {
            for at in 0..=form.len() {
                assert_eq!(decode(form[..at].chain(&form[at..])).unwrap(), TEXT.as_bytes());
            }
        }
    }

    #[test]
    fn a_broken_download_is_never_the_end_of_the_file() {
        struct Broken;
        impl Read for Broken {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::Error::other(Failure::new(Class::Unavailable, "broken")))
            }
        }
        for form in forms() {
            for at in 0..=form.len() {
                assert_eq!(decode(form[..at].chain(Broken)).unwrap_err().class, Class::Unavailable);
            }
        }
    }

    #[test]
    fn damage_is_an_error() {
        let packed = gzip(TEXT.as_bytes());
        for at in 2..packed.len() {
            assert!(decode(&packed[..at]).is_err());
            assert!(decode(packed.chain(&packed[..at - 1])).is_err());
            let mut flipped = packed.clone();
            flipped[at] ^= 1;
            assert!(!decode(&flipped[..]).is_ok_and(|text| text != TEXT.as_bytes()));
        }
        for utf16 in [&b"\xff\xfea"[..], b"\xff\xfea\0\0\xd8", b"\xff\xfea\0\0\xdcb\0c\0"] {
            assert!(decode(utf16).unwrap_err().message.contains("UTF-16"));
        }
    }
}
