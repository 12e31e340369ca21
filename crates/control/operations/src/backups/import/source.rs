//! The bytes of a dump, from a file or a stream, decompressed and with progress reports.

use std::fs::File;
use std::io::{self, Cursor, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::fd::AsFd;
use std::path::Path;

use anyhow::Result;
use control_api::{Error, ErrorCode, require};
use flate2::read::MultiGzDecoder;

use crate::context::Context;

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

pub(super) struct Source<'a> {
    context: &'a Context<'a>,
    file: File,
    /// Where the dump lies in a regular file.
    extent: Option<Range<u64>>,
}

struct Counted<'a> {
    source: &'a Source<'a>,
    label: &'static str,
    done_bytes: u64,
}

impl<'a> Source<'a> {
    /// Opens a file, or else standard input, which another user may have opened.
    pub(super) fn open(context: &'a Context<'a>, path: Option<&Path>) -> Result<Source<'a>> {
        let mut file = match path {
            Some(path) => File::open(path).map_err(|error| {
                let code = match error.kind() {
                    io::ErrorKind::PermissionDenied => ErrorCode::PermissionDenied,
                    _ => ErrorCode::NotFound,
                };
                Error::new(code, format!("open {}: {error}", path.display()))
            })?,
            None => io::stdin().as_fd().try_clone_to_owned()?.into(),
        };
        let metadata = file.metadata()?;
        require!(!metadata.is_dir(), InvalidArgument, "the dump is a directory"; "name a file of SQL statements, as mysqldump writes it");
        let start = metadata.is_file().then(|| file.stream_position()).transpose()?;
        Ok(Source {
            context,
            file,
            extent: start.map(|start| start..metadata.len()),
        })
    }

    /// Whether it can be read more than once.
    pub(super) fn is_repeatable(&self) -> bool {
        self.extent.is_some()
    }

    pub(super) fn stream(&self, label: &'static str) -> io::Result<Box<dyn Read + '_>> {
        if let Some(extent) = &self.extent {
            (&self.file).seek(SeekFrom::Start(extent.start))?;
        }
        let (mut counted, mut magic) = (
            Counted {
                source: self,
                label,
                done_bytes: 0,
            },
            Vec::new(),
        );
        (&mut counted).take(GZIP_MAGIC.len() as u64).read_to_end(&mut magic)?;
        let (is_compressed, whole) = (magic == GZIP_MAGIC, Cursor::new(magic).chain(counted));
        Ok(if is_compressed {
            Box::new(MultiGzDecoder::new(whole))
        } else {
            Box::new(whole)
        })
    }
}

impl Read for Counted<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Source { context, file, extent } = self.source;
        let count = { file }.read(into)?;
        self.done_bytes += count as u64;
        let total_bytes = extent
            .as_ref()
            .map_or(0, |extent| extent.end.saturating_sub(extent.start));
        context.progress(self.label, self.done_bytes, total_bytes);
        Ok(count)
    }
}
