//! CSV files out of the output of `COPY`.

use std::io::BufRead;

use anyhow::Result;

/// Cuts CSV into files of whole rows, each with the first row as its header. All but the last go to `put`.
pub(crate) fn split(
    mut rows: impl BufRead,
    file_bytes: usize,
    put: &mut dyn FnMut(Vec<u8>) -> Result<()>,
) -> Result<Vec<u8>> {
    let (mut file, mut header_bytes, mut is_quoted) = (Vec::new(), None, false);
    while !rows.fill_buf()?.is_empty() {
        if let Some(header_bytes) = header_bytes.filter(|bytes| !is_quoted && file_bytes.max(bytes + 1) <= file.len()) {
            let next = file[..header_bytes].to_vec();
            put(std::mem::replace(&mut file, next))?;
        }
        let start = file.len();
        rows.read_until(b'\n', &mut file)?;
        is_quoted ^= file[start..].iter().filter(|byte| **byte == b'"').count() % 2 == 1;
        header_bytes = header_bytes.or((!is_quoted).then_some(file.len()));
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_have_the_header_and_whole_rows() {
        let (rows, mut files) = ("a,\"b\nc\"\n1,\"x\n\"\"\ny\"\n2,z\n", Vec::new());
        let mut put = |file| {
            files.push(String::from_utf8(file)?);
            Ok(())
        };
        let last = split(rows.as_bytes(), 1, &mut put).expect("it is read");
        assert_eq!(files, ["a,\"b\nc\"\n1,\"x\n\"\"\ny\"\n"]);
        assert_eq!(last, b"a,\"b\nc\"\n2,z\n");
    }
}
