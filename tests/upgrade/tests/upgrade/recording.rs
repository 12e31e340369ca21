//! The files in `releases/`, which were recorded with the program of each release.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use ruzstd::decoding::StreamingDecoder;

/// The window with which `record-release.sh` compresses. It spans the storage nodes, which have the same pages.
const WINDOW_BYTES: u64 = 1 << 29;

/// The folder of one release, which is named for its commit.
#[derive(Clone, Copy, Debug)]
pub struct Recording(&'static str);

pub const RELEASE_0_1_0: Recording = Recording("c52e007");
pub const RELEASE_0_2_0: Recording = Recording("2db626de");

impl Recording {
    fn path(self, name: &str) -> PathBuf {
        let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("releases");
        releases.join(self.0).join(name)
    }

    /// The text of a recorded file.
    pub fn text(self, name: &str) -> Result<String> {
        fs::read_to_string(self.path(name)).with_context(|| format!("read {name} of {}", self.0))
    }

    /// Extracts an archive into `folder`.
    pub fn unpack(self, name: &str, folder: &Path) -> Result<()> {
        let file = BufReader::new(File::open(self.path(name))?);
        let mut archive = StreamingDecoder::new_with_max_window_size(file, WINDOW_BYTES)?;
        let mut tar = Command::new("tar");
        tar.args(["--acls", "-xf", "-", "-C"]).arg(folder);
        let mut tar = tar.stdin(Stdio::piped()).spawn()?;
        let copied = io::copy(&mut archive, &mut tar.stdin.take().context("a pipe to tar")?);
        ensure!(tar.wait()?.success(), "tar cannot unpack {name} of {}", self.0);
        copied.map(drop).with_context(|| format!("decompress {name}"))
    }
}
