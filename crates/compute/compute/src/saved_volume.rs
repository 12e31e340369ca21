//! The last descriptor that an instance has seen, kept on its host so that it can start as a reader without the metadata store.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use tokio::sync::watch;
use volume::VolumeDescriptor;

/// The file has the writer's name in its first line, and then the descriptor.
pub struct SavedVolume {
    path: PathBuf,
    text: watch::Sender<String>,
}

impl SavedVolume {
    /// Where an instance of the cluster in `directory` has the file. Its server could forge one in the instance's own folder.
    pub fn path(directory: &Path, instance: &str) -> PathBuf {
        directory.join(format!("config/{instance}.volume"))
    }

    /// The one at that path.
    pub fn of(directory: &Path, instance: &str) -> SavedVolume {
        SavedVolume {
            path: SavedVolume::path(directory, instance),
            text: watch::Sender::default(),
        }
    }

    /// The writer's name and its descriptor, either of which may be outdated.
    pub(crate) fn load(&self) -> io::Result<(String, VolumeDescriptor)> {
        let text = std::fs::read_to_string(&self.path)?;
        let (writer, descriptor) = text.split_once('\n').ok_or(io::ErrorKind::InvalidData)?;
        Ok((
            writer.to_owned(),
            VolumeDescriptor::parse(descriptor).map_err(io::Error::other)?,
        ))
    }

    /// Replaces the file in the background. Of several descriptors that wait for the disk, only the latest is written.
    pub(crate) fn save(&self, writer: &str, descriptor: &str) {
        if self.text.is_closed() {
            tokio::task::spawn_local(write_changes(self.path.clone(), self.text.subscribe()));
        }
        let text = format!("{writer}\n{descriptor}");
        self.text
            .send_if_modified(|known| std::mem::replace(known, text) != *known);
    }
}

async fn write_changes(path: PathBuf, mut texts: watch::Receiver<String>) {
    while texts.changed().await.is_ok() {
        let (path, text) = (path.clone(), texts.borrow_and_update().clone());
        let written = tokio::task::spawn_blocking(move || {
            let temporary = path.with_extension("new");
            let mut file = File::create(&temporary)?;
            file.write_all(text.as_bytes())?;
            file.sync_data()?;
            std::fs::rename(temporary, path)
        });
        if let Err(error) = written.await.map_err(io::Error::other).flatten() {
            tracing::warn!(%error, "descriptor.save: this reader cannot start without the metadata store");
        }
    }
}
