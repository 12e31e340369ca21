//! A frame: its length in four bytes, its kind in one, numbers in eight each, and bytes. Numbers are little-endian.

/// The longest frame, which bounds a mini-transaction: it has to fit into one message to a storage node.
pub const FRAME_BYTES_MAX: usize = 32 << 20;

/// Bytes that are no message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unreadable(pub &'static str);

const SHORT: Unreadable = Unreadable("a message is cut short");

/// A frame, and what is behind it.
type Split<'a> = (&'a [u8], &'a [u8]);

/// The first frame of a stream, without its length, and the rest; `None` until it is whole.
pub fn split_frame(stream: &[u8]) -> Result<Option<Split<'_>>, Unreadable> {
    let Some((length, rest)) = stream.split_first_chunk() else {
        return Ok(None);
    };
    match u32::from_le_bytes(*length) as usize {
        length @ ..=FRAME_BYTES_MAX => Ok(rest.split_at_checked(length)),
        _ => Err(Unreadable("a message of more than 32 MiB")),
    }
}

/// Whether a path names something below the data directory, in the one way there is.
pub fn is_path(path: &[u8]) -> bool {
    let is_name = |name: &[u8]| !matches!(name, b"" | b"." | b"..") && !name.contains(&0);
    path.split(|byte| *byte == b'/').all(is_name)
}

pub(crate) fn put(out: &mut Vec<u8>, kind: u8, numbers: &[u64], parts: &[&[u8]]) {
    let length = 1 + 8 * numbers.len() + parts.iter().map(|part| part.len()).sum::<usize>();
    out.extend(u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes());
    out.push(kind);
    out.extend(numbers.iter().flat_map(|number| number.to_le_bytes()));
    parts.iter().for_each(|part| out.extend_from_slice(part));
}

/// What is left of a frame.
pub(crate) struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    /// Its kind, and its fields.
    pub(crate) fn of(frame: &'a [u8]) -> Result<(u8, Fields<'a>), Unreadable> {
        let (kind, fields) = frame.split_first().ok_or(SHORT)?;
        Ok((*kind, Fields(fields)))
    }

    pub(crate) fn number<T: TryFrom<u64>>(&mut self) -> Result<T, Unreadable> {
        let (number, rest) = self.0.split_first_chunk().ok_or(SHORT)?;
        self.0 = rest;
        T::try_from(u64::from_le_bytes(*number)).map_err(|_| Unreadable("a number is too large"))
    }

    /// Bytes behind their count.
    pub(crate) fn counted(&mut self) -> Result<Fields<'a>, Unreadable> {
        let count = self.number()?;
        let (counted, rest) = self.0.split_at_checked(count).ok_or(SHORT)?;
        self.0 = rest;
        Ok(Fields(counted))
    }

    pub(crate) fn rest(&self) -> &'a [u8] {
        self.0
    }

    pub(crate) fn path(&self) -> Result<&'a [u8], Unreadable> {
        is_path(self.0)
            .then_some(self.0)
            .ok_or(Unreadable("no path in the data directory"))
    }
}
