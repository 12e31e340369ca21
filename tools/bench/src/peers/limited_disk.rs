//! ext4 on a loop device over the file of a disk server.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use harness::new_directory;
use rustix::fs::{major, minor};

use super::disk_server::BURST_SECONDS;
use crate::system::output_of;

/// So many `dd` run at once to saturate a disk.
const PROBES_COUNT: f64 = 8.0;

/// The limits of a disk, for reads and writes together.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Limit {
    /// The same disks without a limit.
    None,
    /// The baseline of Amazon EBS gp3.
    Gp3,
    /// Azure's Premium SSD P10, without bursting.
    P10,
}

impl Limit {
    /// What the report calls it.
    pub fn name(self) -> &'static str {
        match self {
            Limit::None => "no limit",
            Limit::Gp3 => "gp3 (3,000 IOPS, 125 MiB/s)",
            Limit::P10 => "P10 (500 IOPS, 100 MB/s)",
        }
    }

    /// Requests and bytes a second.
    pub fn rates(self) -> [f64; 2] {
        match self {
            Limit::None => [f64::INFINITY; 2],
            Limit::Gp3 => [3000.0, f64::from(125 << 20)],
            Limit::P10 => [500.0, 100e6],
        }
    }

    /// Measures with `dd` which rates a disk with this limit delivers, and fails if they are too high.
    pub fn verify(self) -> Result<[f64; 2]> {
        let mut disk = LimitedDisk::mount(&new_directory("probe"))?;
        disk.limit(self)?;
        let measure = |block_bytes: u32, blocks_a_second: f64| {
            let count = (blocks_a_second / PROBES_COUNT).round();
            let dd =
                format!(r#"dd if=/dev/zero oflag=direct bs={block_bytes} count={count} of="$folder/{block_bytes}-%""#);
            let began = Instant::now();
            disk.shell(&format!("seq {PROBES_COUNT} | xargs -P0 -I% {dd}"))?;
            let rate = PROBES_COUNT * count / (began.elapsed().as_secs_f64() + BURST_SECONDS);
            ensure!(rate < 1.02 * blocks_a_second, "{} does not bind", self.name());
            Ok(rate)
        };
        let ([requests, bytes], mebibyte) = (self.rates(), f64::from(1 << 20));
        Ok([measure(4096, requests)?, measure(1 << 20, bytes / mebibyte)? * mebibyte])
    }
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
    /// Moves a folder to a new disk. No process may be working in it.
    pub fn mount(folder: &Path) -> Result<LimitedDisk> {
        LimitedDisk::mount_from(folder, &new_directory("disk").join("image"))
    }

    /// The same, with the disk's contents in a new `file`.
    pub fn mount_from(folder: &Path, file: &Path) -> Result<LimitedDisk> {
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
        disk.limit(Limit::None)?;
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

    /// Sets the limit. Returns the requests and bytes that the disk has served so far.
    pub fn limit(&mut self, limit: Limit) -> Result<[f64; 2]> {
        self.limit_with_latency(limit, Duration::ZERO)
    }

    /// The same, and each request also takes this long.
    pub fn limit_with_latency(&mut self, limit: Limit, latency: Duration) -> Result<[f64; 2]> {
        let ([requests, bytes], seconds) = (limit.rates(), latency.as_secs_f64());
        let input = self.server.stdin.as_mut().context("the server's input")?;
        input.write_all(format!("{requests} {bytes} {seconds}\n").as_bytes())?;
        let mut line = String::new();
        BufReader::new(self.server.stdout.as_mut().context("the server's output")?).read_line(&mut line)?;
        let (requests, bytes) = line.trim().split_once(' ').context("a disk's server has exited")?;
        Ok([requests.parse()?, bytes.parse()?])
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
