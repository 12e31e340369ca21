//! A process that serves one file through FUSE, with a latency and limited IOPS and bandwidth. The message layouts are those of `linux/fuse.h`.
//!
//! Each line of its input sets the limits (`IOPS BYTES_A_SECOND LATENCY_SECONDS`), and is answered with a line. It exits at
//! the end of its input. Requests are answered in their order of arrival, and their latencies overlap.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, retry_on_intr};

use crate::output::output_of;

/// The file is sparse.
const DISK_BYTES: u64 = 64 << 30;
/// The kernel splits larger requests. Amazon EBS and Azure count them in the same units.
const REQUEST_BYTES_MAX: usize = 256 << 10;
const PAGE_BYTES: usize = 4096;
/// An idle disk saves up the allowance of this many seconds.
const BURST_SECONDS: f64 = 0.05;

const GETATTR: u32 = 3;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const INIT: u32 = 26;
/// `FORGET`, `INTERRUPT` and `BATCH_FORGET`.
const UNANSWERED: [u32; 3] = [2, 36, 42];
/// `ASYNC_READ`, `BIG_WRITES`, `ASYNC_DIO` and `MAX_PAGES`.
const INIT_FLAGS: u32 = 1 | 1 << 5 | 1 << 15 | 1 << 22;
const FOPEN_DIRECT_IO: u32 = 1;
/// The size of `fuse_in_header`, and also of `fuse_write_in`.
const HEADER_BYTES: usize = 40;

/// A token bucket. Times are seconds since the server's start.
struct Bucket {
    rate: f64,
    /// When the allowance covers all that was used.
    paid_at: f64,
}

impl Bucket {
    const UNLIMITED: Bucket = Bucket {
        rate: f64::INFINITY,
        paid_at: 0.0,
    };

    /// Returns how long the request has to wait.
    fn take(&mut self, now: f64, amount: f64) -> f64 {
        self.paid_at = self.paid_at.max(now - BURST_SECONDS) + amount / self.rate;
        (self.paid_at - now).max(0.0)
    }
}

struct Limits {
    requests: Bucket,
    bytes: Bucket,
    latency_seconds: f64,
}

impl Limits {
    /// How long after `now` a request of this size is answered.
    fn delay(&mut self, now: f64, size: u32) -> Duration {
        let queued = self.requests.take(now, 1.0).max(self.bytes.take(now, size.into()));
        Duration::from_secs_f64(queued + self.latency_seconds)
    }
}

fn limits() -> MutexGuard<'static, Limits> {
    static LIMITS: Mutex<Limits> = Mutex::new(Limits {
        requests: Bucket::UNLIMITED,
        bytes: Bucket::UNLIMITED,
        latency_seconds: 0.0,
    });
    LIMITS.lock().expect("no holder of the lock panics")
}

/// Creates `file`, and mounts the limited view of it in its place.
pub fn run(file: &Path) -> Result<()> {
    let image = File::create_new(file)?;
    image.set_len(DISK_BYTES)?;
    let mut kernel = File::options()
        .read(true)
        .write(true)
        .open("/dev/fuse")
        .context("open /dev/fuse")?;
    let mut mount = Command::new("mount");
    mount.args([
        "-i",
        "-n",
        "-t",
        "fuse",
        "-o",
        "fd=0,rootmode=100000,user_id=0,group_id=0,allow_other",
        "disk",
    ]);
    output_of(mount.arg(file).stdin(kernel.try_clone()?))?;
    std::thread::spawn(|| {
        let ended = control().inspect_err(|error| eprintln!("control a disk: {error:#}"));
        std::process::exit(ended.is_err().into());
    });
    // A real disk does not wait for a CPU.
    let pid = std::process::id().to_string();
    if let Err(error) = output_of(Command::new("chrt").args(["--fifo", "--reset-on-fork", "--pid", "1", &pid])) {
        eprintln!("timing is less exact without a real-time priority: {error:#}");
    }
    let started = Instant::now();
    let (mut request, mut reply) = (vec![0; REQUEST_BYTES_MAX + PAGE_BYTES], vec![0; REQUEST_BYTES_MAX]);
    let mut delayed = VecDeque::new();
    loop {
        send_until_readable(&kernel, &mut delayed)?;
        match kernel.read(&mut request) {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::NODEV) => return Ok(()),
            length => ensure!(HEADER_BYTES <= length?, "a FUSE request is too short"),
        }
        let operation = u32::from_le_bytes(request[4..8].try_into()?);
        if UNANSWERED.contains(&operation) {
            continue;
        }
        let (arrived, body) = (Instant::now(), &request[HEADER_BYTES..]);
        let length = answer(&image, operation, body, &mut reply)?;
        let (length, error) = length.map_or((0, -Errno::NOSYS.raw_os_error()), |length| (length, 0));
        // `fuse_out_header` has the length, the error and the request's ID.
        let parts = [
            &(16 + length as u32).to_le_bytes()[..],
            &error.to_le_bytes(),
            &request[8..16],
            &reply[..length],
        ];
        let delay = match operation {
            READ | WRITE => limits().delay((arrived - started).as_secs_f64(), size_of_transfer(body)?),
            _ => Duration::ZERO,
        };
        delayed.push_back((arrived + delay, parts.concat()));
    }
}

/// Sends each reply when it is due. Returns when none is left, or when the kernel has another request.
fn send_until_readable(mut kernel: &File, delayed: &mut VecDeque<(Instant, Vec<u8>)>) -> Result<()> {
    while let Some((due, reply)) = delayed.front() {
        let left = due.saturating_duration_since(Instant::now());
        let timeout = Timespec::try_from(left)?;
        if left.is_zero() {
            ensure!(kernel.write(reply)? == reply.len(), "a FUSE reply was cut short");
            delayed.pop_front();
        } else if 0 < retry_on_intr(|| poll(&mut [PollFd::new(kernel, PollFlags::IN)], Some(&timeout)))? {
            break;
        }
    }
    Ok(())
}

fn control() -> Result<()> {
    for line in std::io::stdin().lines() {
        let numbers = line?.split(' ').map(str::parse).collect::<Result<Vec<f64>, _>>()?;
        let [requests, bytes, seconds] = numbers[..].try_into().context("a line has three numbers")?;
        let mut limits = limits();
        (limits.requests.rate, limits.bytes.rate, limits.latency_seconds) = (requests, bytes, seconds);
        println!("set");
    }
    Ok(())
}

/// `fuse_read_in` and `fuse_write_in` have it at the same place.
fn size_of_transfer(body: &[u8]) -> Result<u32> {
    Ok(u32::from_le_bytes(body[16..20].try_into()?))
}

/// Fills in the reply and returns its length, or `None` if the operation is not supported.
fn answer(image: &File, operation: u32, body: &[u8], reply: &mut [u8]) -> Result<Option<usize>> {
    const BYTES_MAX: u32 = REQUEST_BYTES_MAX as u32;
    Ok(Some(match operation {
        // The version, the flags, the requests in flight, and the size of a request in bytes and in pages.
        INIT => encode(
            reply,
            64,
            &[
                (0, 7),
                (4, 31),
                (12, INIT_FLAGS),
                (16, 4096),
                (20, BYTES_MAX),
                (28, BYTES_MAX / PAGE_BYTES as u32),
            ],
        ),
        // The validity in seconds, the inode, the upper half of the size, the mode and the links.
        GETATTR => encode(
            reply,
            104,
            &[
                (0, 86_400),
                (16, 1),
                (28, (DISK_BYTES >> 32) as u32),
                (76, 0o100_600),
                (80, 1),
            ],
        ),
        OPEN => encode(reply, 16, &[(8, FOPEN_DIRECT_IO)]),
        READ | WRITE => {
            let offset = u64::from_le_bytes(body[8..16].try_into()?);
            let size = size_of_transfer(body)?;
            if operation == READ {
                image.read_at(&mut reply[..size as usize], offset)?
            } else {
                image.write_all_at(&body[HEADER_BYTES..][..size as usize], offset)?;
                encode(reply, 8, &[(0, size)])
            }
        }
        _ => return Ok(None),
    }))
}

/// Writes a structure of `length` bytes that is zero except for the fields at these offsets.
fn encode(reply: &mut [u8], length: usize, fields: &[(usize, u32)]) -> usize {
    reply[..length].fill(0);
    for (offset, value) in fields {
        reply[*offset..][..4].copy_from_slice(&value.to_le_bytes());
    }
    length
}

#[cfg(test)]
mod tests {
    use super::{BURST_SECONDS, Bucket};

    #[test]
    fn an_idle_disk_saves_up_only_one_burst() {
        let mut bucket = Bucket {
            rate: 500.0,
            ..Bucket::UNLIMITED
        };
        let end = (0..1000).fold(60.0, |now, _| now + bucket.take(now, 1.0));
        assert!((end - (62.0 - BURST_SECONDS)).abs() < 1e-6, "{end}");
    }
}
