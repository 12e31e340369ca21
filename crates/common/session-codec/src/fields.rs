//! Byte strings one after the other, each behind its length as `u32`, little-endian.

/// Appends a field.
pub fn put(bytes: &mut Vec<u8>, field: &[u8]) {
    let length = u32::try_from(field.len()).expect("no server has a value above a gigabyte");
    bytes.extend_from_slice(&length.to_le_bytes());
    bytes.extend_from_slice(field);
}

/// These fields alone.
pub fn join(fields: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    fields.iter().for_each(|field| put(&mut bytes, field));
    bytes
}

/// Takes the first fields off `bytes`; `None` if there are fewer.
pub fn take<'a, const COUNT: usize>(bytes: &mut &'a [u8]) -> Option<[&'a [u8]; COUNT]> {
    let mut fields = [&[][..]; COUNT];
    for field in &mut fields {
        let (length, rest) = bytes.split_first_chunk()?;
        (*field, *bytes) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    }
    Some(fields)
}
