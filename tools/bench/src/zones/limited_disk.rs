//! ext4 on a loop device over the file of a disk server.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::fs::{major, minor};

use crate::output::output_of;

/// So many `dd` run at once to saturate a disk.
const PROBES_COUNT: f64 = 8.0;

/// The limits of a disk, for reads and writes together.
pub struct Limit {
    pub requests_a_second: f64,
    pub bytes_a_second: f64,
    /// What each request takes besides.
    pub latency: Duration,
}

impl Limit {
    pub const NONE: Limit = Limit {
        requests_a_second: f64::INFINITY,
        bytes_a_second: f64::INFINITY,
        latency: Duration::ZERO,
    };
}

/// What a block device has served so far.
pub struct DiskCounts {
    pub reads: f64,
    pub read_bytes: f64,
    pub writes: f64,
    pub written_bytes: f64,
}

impl DiskCounts {
    /// Of the device that holds a folder, if there is one. See the kernel's `Documentation/block/stat.rst`.
    pub fn of(folder: &Path) -> Option<DiskCounts> {
        let device = folder.metadata().ok()?.dev();
        let text = std::fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device))).ok()?;
        let field = |index| text.split_whitespace().nth(index)?.parse::<f64>().ok();
        Some(DiskCounts {
            reads: field(0)?,
            read_bytes: field(2)? * 512.0,
            writes: field(4)?,
            written_bytes: field(6)? * 512.0,
        })
    }
}

/// It is mounted until it is dropped, and has no limit at first.
pub struct LimitedDisk {
    folder: PathBuf,
    file: PathBuf,
    server: Child,
}

impl LimitedDisk {
    /// Moves a folder to a new disk, whose contents are in a new `file`. No process may be working in the folder.
    pub fn mount(folder: &Path, file: &Path) -> Result<LimitedDisk> {
        let file = file.to_owned();
        let mut server = Command::new(std::env::current_exe()?);
        let server = server
            .arg("serve-disk")
            .arg(&file)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut disk = LimitedDisk {
            folder: folder.to_owned(),
            file,
            server,
        };
        disk.limit(&Limit::NONE)?;
        // Cloud disks have no volatile cache, so the kernel sends them no flushes. `nobarrier` has the same effect.
        disk.shell(
            r#"mkfs.ext4 -q -F -m 0 -E nodiscard,lazy_itable_init=1,lazy_journal_init=1 "$file"
            mv "$folder" "$file.contents"
            mkdir "$folder"
            mount -n -t ext4 -o loop,noatime,nobarrier,noinit_itable "$file" "$folder"
            losetup --direct-io=on "$(findmnt -n -o SOURCE "$folder")"
            rmdir "$folder/lost+found"
            cp -a "$file.contents/." "$folder"
            rm -r "$file.contents""#,
        )?;
        Ok(disk)
    }

    fn shell(&self, script: &str) -> Result<String> {
        output_of(
            Command::new("sh")
                .args(["-ec", script])
                .env("file", &self.file)
                .env("folder", &self.folder),
        )
    }

    /// Where it is mounted.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    pub fn counts(&self) -> Result<DiskCounts> {
        DiskCounts::of(&self.folder).context("read the statistics of a loop device")
    }

    /// The blocks a second that `dd` reads with one request at a time, and with [`PROBES_COUNT`].
    pub fn probe_reads(&self) -> Result<[f64; 2]> {
        const BLOCKS_COUNT: f64 = 1000.0;
        let options = format!("bs=4096 count={BLOCKS_COUNT}");
        self.shell(&format!(r#"dd if=/dev/zero of="$folder/probe" {options} conv=fsync"#))?;
        let measure = |probes_count: f64| {
            let dd = format!(r#"dd if="$folder/probe" of=/dev/null {options} iflag=direct"#);
            let began = Instant::now();
            self.shell(&format!("seq {probes_count} | xargs -P0 -I% {dd}"))?;
            anyhow::Ok(probes_count * BLOCKS_COUNT / began.elapsed().as_secs_f64())
        };
        Ok([measure(1.0)?, measure(PROBES_COUNT)?])
    }

    /// Returns when the limit is in force.
    pub fn limit(&mut self, limit: &Limit) -> Result<()> {
        let (requests, bytes, seconds) = (
            limit.requests_a_second,
            limit.bytes_a_second,
            limit.latency.as_secs_f64(),
        );
        let input = self.server.stdin.as_mut().context("the server's input")?;
        input.write_all(format!("{requests} {bytes} {seconds}\n").as_bytes())?;
        let mut line = String::new();
        BufReader::new(self.server.stdout.as_mut().context("the server's output")?).read_line(&mut line)?;
        ensure!(!line.is_empty(), "a disk's server has exited");
        Ok(())
    }
}

impl Drop for LimitedDisk {
    fn drop(&mut self) {
        // The loop device detaches itself when it is unmounted.
        if let Err(error) = self.shell(r#"umount -n "$folder"; umount -n -l "$file"; rm "$file""#) {
            eprintln!(
                "{} stays mounted until the end of the run: {error:#}",
                self.folder.display()
            );
        }
        if let Err(error) = self.server.wait() {
            eprintln!("wait for a disk's server: {error}");
        }
    }
}
