//! Reads the data directory of a running server. A read can overlap a write, which the checksums reveal.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::Result;
use mysql_log::{BLOCK_BYTES, Block, Tail};

/// A file of the log begins with a header and its checkpoints.
const LOG_HEADER_BYTES: u64 = 2048;

/// Gives the tail all blocks that the server has written. A file that the server has recycled keeps its blocks until it is reused.
pub fn read_log(directory: &Path, tail: &mut Tail) -> Result<()> {
    let mut files = Vec::new();
    for path in list(&directory.join("#innodb_redo"))? {
        let (Some(file), mut first) = (open(&path)?, [0; BLOCK_BYTES]) else {
            // It was renamed meanwhile.
            return read_log(directory, tail);
        };
        if file.read_at(&mut first, LOG_HEADER_BYTES)? == BLOCK_BYTES
            && let Ok(Some(block)) = Block::decode(&first)
        {
            files.push((block.lsn, file));
        }
    }
    files.sort_by_key(|(start, _)| *start);
    let mut bytes = [0; BLOCK_BYTES];
    for (start, file) in files {
        while let Some(offset) = tail.end().checked_sub(start) {
            let offset = offset - offset % BLOCK_BYTES as u64;
            let is_whole = file.read_at(&mut bytes, LOG_HEADER_BYTES + offset)? == BLOCK_BYTES;
            if !is_whole || Block::decode(&bytes).is_err() {
                break;
            }
            tail.push(&[bytes])?;
            if tail.end() < start + offset + BLOCK_BYTES as u64 {
                break;
            }
        }
    }
    Ok(())
}

/// The entries of a folder.
pub fn list(directory: &Path) -> Result<Vec<PathBuf>> {
    std::fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}

/// `None`: the file is gone.
pub fn open(path: &Path) -> Result<Option<File>> {
    match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        opened => Ok(Some(opened?)),
    }
}
