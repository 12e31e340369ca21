//! Checks files against their pins, and adds them to a folder of models atomically.

use std::fs::{self, File, TryLockError};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use ring::digest::{Context, SHA256};

use crate::catalog::Pinned;
use crate::error::Error;

/// The one file that is being written. The next pull replaces or removes what a killed one has left.
const PARTIAL: &str = "partial";
const BUFFER_BYTES: usize = 1 << 20;

/// Takes the next bytes of a file.
pub(crate) type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), Error>;
/// Passes a whole file to a sink.
pub(crate) type Content<'a> = &'a dyn Fn(Sink<'_>) -> Result<(), Error>;
/// Takes a label, the bytes that are done, and all bytes.
pub(crate) type Progress<'a> = &'a dyn Fn(&str, u64, u64);

/// The exclusive right to change a folder of models.
pub(crate) struct Staging<'a> {
    _lock: File,
    partial: PathBuf,
    progress: Progress<'a>,
}

impl<'a> Staging<'a> {
    pub(crate) fn lock(models: &Path, progress: Progress<'a>) -> Result<Staging<'a>, Error> {
        let lock = create_folder(models)
            .and_then(|()| File::open(models))
            .map_err(Error::writing(models))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => Error::Busy,
            TryLockError::Error(error) => Error::writing(models)(error),
        })?;
        Ok(Staging {
            _lock: lock,
            partial: models.join(PARTIAL),
            progress,
        })
    }

    /// Keeps a file that is intact, and otherwise takes it from `content`.
    pub(crate) fn install(&self, folder: &Path, file: &Pinned, content: Content<'_>) -> Result<(), Error> {
        let path = folder.join(file.path);
        if self
            .verify("checked", file, &|sink| read(&path, sink), &mut |_| Ok(()))
            .is_ok()
        {
            return Ok(());
        }
        self.replace(&path, &|sink| self.verify("fetched", file, content, sink), |_| Ok(()))
    }

    /// Writes a file, and gives it its name if `accept` succeeds.
    pub(crate) fn replace(
        &self,
        path: &Path,
        content: Content<'_>,
        accept: fn(&Path) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let failed = Error::writing(path);
        let mut partial = File::create(&self.partial).map_err(&failed)?;
        content(&mut |bytes| partial.write_all(bytes).map_err(&failed))?;
        partial.sync_all().map_err(&failed)?;
        accept(&self.partial)?;
        path.parent().map_or(Ok(()), create_folder).map_err(&failed)?;
        fs::rename(&self.partial, path)
            .and_then(|()| sync_name(path))
            .map_err(&failed)
    }

    /// Passes at most the pinned number of bytes on, and fails unless they are the pinned ones.
    pub(crate) fn verify(&self, verb: &str, file: &Pinned, content: Content<'_>, sink: Sink<'_>) -> Result<(), Error> {
        let (mut hash, mut done_bytes) = (Context::new(&SHA256), 0);
        let label = format!("{}: {verb}", file.path.split('-').next().unwrap_or(file.path));
        let mismatch = || Err(Error::Checksum(file.path, file.sha256));
        content(&mut |bytes| {
            done_bytes += bytes.len() as u64;
            if file.bytes < done_bytes {
                return mismatch();
            }
            hash.update(bytes);
            (self.progress)(&label, done_bytes, file.bytes);
            sink(bytes)
        })?;
        let found = String::from_iter(hash.finish().as_ref().iter().map(|byte| format!("{byte:02x}")));
        if found == file.sha256 { Ok(()) } else { mismatch() }
    }
}

impl Drop for Staging<'_> {
    fn drop(&mut self) {
        // The file exists only after a failure, which is already being reported.
        let _ = fs::remove_file(&self.partial);
    }
}

pub(crate) fn read(path: &Path, sink: Sink<'_>) -> Result<(), Error> {
    let (mut file, mut buffer) = (File::open(path).map_err(Error::reading(path))?, vec![0; BUFFER_BYTES]);
    loop {
        match file.read(&mut buffer).map_err(Error::reading(path))? {
            0 => return Ok(()),
            count => sink(&buffer[..count])?,
        }
    }
}

fn create_folder(folder: &Path) -> std::io::Result<()> {
    let missing = Vec::from_iter(folder.ancestors().take_while(|folder| !folder.exists()));
    fs::create_dir_all(folder)?;
    missing.into_iter().try_for_each(sync_name)
}

fn sync_name(path: &Path) -> std::io::Result<()> {
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Kind;

    #[test]
    fn only_the_pinned_content_gets_a_name() -> Result<(), Box<dyn std::error::Error>> {
        let folder = std::env::temp_dir().join(format!("borealis-staging-{}", std::process::id()));
        let (file, graph) = Kind::Sentiment.release().graph.as_ref().ok_or("no graph")?;
        let (staging, path) = (Staging::lock(&folder, &|_, _, _| ())?, folder.join(file.path));
        assert!(matches!(Staging::lock(&folder, &|_, _, _| ()), Err(Error::Busy)));

        let altered = graph.to_ascii_uppercase();
        let endless: Content<'_> = &|sink| std::iter::repeat(*graph).try_for_each(sink);
        for wrong in [endless, &|sink| sink(&graph[1..]), &|sink| sink(&altered)] {
            assert!(matches!(
                staging.install(&folder, file, wrong),
                Err(Error::Checksum(..))
            ));
            assert!(!path.exists());
        }
        fs::write(&path, &altered)?;
        staging.install(&folder, file, &|sink| sink(graph))?;
        staging.install(&folder, file, &|_| Err(Error::Cancelled))?;
        assert_eq!(fs::read(&path)?, *graph);
        Ok(fs::remove_dir_all(&folder)?)
    }
}
