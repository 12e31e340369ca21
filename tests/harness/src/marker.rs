//! Searches files for a marker, as the thief of a disk or a bucket would.
//!
//! The search relies on no index, so it also finds compressed blocks in unfinished layers and in damaged objects.

use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use memchr::memmem::Finder;

/// The longest block that is decompressed. Only a single record of this size makes a longer one.
const BLOCK_BYTES_MAX: usize = 4 << 20;

/// A new marker of 32 hexadecimal digits.
pub fn random() -> String {
    let state = RandomState::new();
    format!("{:016x}{:016x}", state.hash_one(0), state.hash_one(1))
}

/// The files under these directories that contain the marker, either as it is or inside an LZ4 block.
pub fn find(marker: &[u8], directories: &[impl AsRef<Path>]) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::from_iter(directories.iter().map(|directory| directory.as_ref().to_owned()));
    for path in &paths {
        ensure!(path.exists(), "{} does not exist", path.display());
    }
    let mut found = Vec::new();
    while let Some(path) = paths.pop() {
        match visit(&path, marker, &mut paths) {
            Ok(true) => found.push(path),
            Ok(false) => {}
            // A running cluster deletes files during the search.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error).with_context(|| format!("search {}", path.display())),
        }
    }
    found.sort();
    Ok(found)
}

/// Searches a file, or adds a directory's entries to `paths`. Symbolic links among them are left out.
fn visit(path: &Path, marker: &[u8], paths: &mut Vec<PathBuf>) -> io::Result<bool> {
    if path.is_dir() {
        for entry in path.read_dir()? {
            paths.extend(Some(entry?.path()).filter(|path| !path.is_symlink()));
        }
    }
    if !path.is_file() {
        return Ok(false);
    }
    let (bytes, finder) = (std::fs::read(path)?, Finder::new(marker));
    let has_blocks = bytes.starts_with(b"BORARCH") || path.parent().is_some_and(|parent| parent.ends_with("layers"));
    Ok(finder.find(&bytes).is_some() || has_blocks && is_in_block(&finder, &bytes))
}

fn is_in_block(finder: &Finder<'_>, bytes: &[u8]) -> bool {
    // A block begins with its length in four bytes, of which the last is zero.
    let starts = memchr::memchr_iter(0, bytes).filter_map(|zero| zero.checked_sub(3));
    let mut blocks = starts.filter_map(|start| block_at(&bytes[start..]));
    blocks.any(|block| finder.find(&block).is_some())
}

/// Decompresses the block with which the bytes begin. Its end is found by adding up the lengths of its LZ4 sequences.
fn block_at(bytes: &[u8]) -> Option<Vec<u8>> {
    let (length, body) = bytes.split_first_chunk()?;
    let length = u32::from_le_bytes(*length) as usize;
    let (mut at, mut produced) = (0, 0);
    while produced < length && length <= BLOCK_BYTES_MAX {
        let token = *body.get(at)?;
        at += 1;
        let literals = sequence_length(token >> 4, body, &mut at)?;
        (at, produced) = (at + literals, produced + literals);
        if produced == length {
            return lz4_flex::block::decompress(body.get(..at)?, length).ok();
        }
        let distance = usize::from(u16::from_le_bytes(*body.get(at..)?.first_chunk()?));
        if distance == 0 || produced < distance {
            break;
        }
        at += 2;
        produced += 4 + sequence_length(token & 15, body, &mut at)?;
    }
    None
}

fn sequence_length(nibble: u8, body: &[u8], at: &mut usize) -> Option<usize> {
    let (mut length, mut continues) = (usize::from(nibble), nibble == 15);
    while continues {
        let byte = *body.get(*at)?;
        *at += 1;
        (length, continues) = (length + usize::from(byte), byte == u8::MAX);
    }
    Some(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_that_compression_hides_is_found() {
        let marker = random().repeat(20);
        let block = lz4_flex::block::compress_prepend_size(marker.as_bytes());
        let file = [&[0, 7, 0, 0, 0], &block[..], b"index"].concat();
        assert_eq!(Finder::new(&marker).find(&file), None);
        assert!(is_in_block(&Finder::new(&marker), &file));
        assert!(!is_in_block(&Finder::new(&random()), &file));
    }
}
