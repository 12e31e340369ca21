//! A client's socket and the file that the library shares with the proxy.
//!
//! `recvmmsg` and `sendmmsg` write their counts into the file, so a kill cannot fall between a transfer and its record.

use std::ffi::{c_int, c_short};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::ptr::null_mut;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering, compiler_fence};
use std::time::Instant;

use innodb_session::layout::{COUNT_AT, CUSTOM_ENDPOINT_AT, FILE_BYTES, GENERATION_AT, RECALL_AT, TRANSFER_BYTES};
use innodb_session::{Channel, Head};
use libc::mmsghdr;

use super::openssl::Evp;
use super::shutdown::is_stopping;
use crate::calls::{self, checked};
use crate::read_lease;
use crate::server::{Scope, server};

/// How often a wait that nothing would wake looks for a shutdown.
pub(super) const SLICE_MS: c_int = 100;

const _: () = assert!(size_of::<mmsghdr>() == TRANSFER_BYTES && std::mem::offset_of!(mmsghdr, msg_len) == COUNT_AT);

pub(super) struct SharedFile {
    pub(super) file: File,
    start: *mut u8,
}

// SAFETY: a mapping belongs to no thread.
unsafe impl Send for SharedFile {}
// SAFETY: only the file's one `SocketChannel` accesses the mapping without atomics.
unsafe impl Sync for SharedFile {}

impl SharedFile {
    pub(super) fn map(file: File) -> io::Result<SharedFile> {
        // SAFETY: the mapping is new. The proxy has given the file this size, and never changes it.
        match unsafe {
            calls::mmap64(
                null_mut(),
                FILE_BYTES,
                libc::PROT_READ | libc::PROT_WRITE,
                libc::MAP_SHARED,
                file.as_raw_fd(),
                0,
            )
        } {
            libc::MAP_FAILED => Err(io::Error::last_os_error()),
            start => Ok(SharedFile {
                file,
                start: start.cast(),
            }),
        }
    }

    pub(super) fn head(&self) -> io::Result<Head> {
        Head::read(&|at, into| self.file.read_exact_at(into, at as u64))
    }

    pub(super) fn is_recalled(&self) -> bool {
        // SAFETY: the byte lies in the mapping, and in no area.
        unsafe { AtomicU8::from_ptr(self.start.add(RECALL_AT)) }.load(Ordering::Relaxed) != 0
    }

    pub(super) fn is_of_custom_endpoint(&self) -> bool {
        // SAFETY: the byte lies in the mapping, and was written before the server got the file.
        unsafe { *self.start.add(CUSTOM_ENDPOINT_AT) != 0 }
    }
}

impl Drop for SharedFile {
    fn drop(&mut self) {
        // SAFETY: nothing refers to the mapping any more.
        unsafe { libc::munmap(self.start.cast(), FILE_BYTES) };
    }
}

/// Waits for events of one descriptor. Without any, it waits only for the end of both directions.
pub(super) fn is_ready(fd: c_int, events: c_short, timeout_ms: c_int) -> bool {
    // SAFETY: the pointer is to one entry, which outlives the call.
    0 < unsafe { calls::poll(&mut libc::pollfd { fd, events, revents: 0 }, 1, timeout_ms) }
}

/// The `net_write_timeout` of this thread's session.
fn write_timeout_seconds() -> u64 {
    let text = server().setting("net_write_timeout", Scope::Session);
    text.and_then(|text| str::from_utf8(&text).ok()?.parse().ok())
        .unwrap_or_default()
}

pub(super) struct SocketChannel {
    pub(super) socket: c_int,
    pub(super) shared: Arc<SharedFile>,
}

impl SocketChannel {
    fn transfer(
        &mut self,
        range: Range<usize>,
        at: usize,
        call: impl FnOnce(c_int, *mut mmsghdr) -> c_int,
    ) -> io::Result<usize> {
        let mut part = libc::iovec {
            iov_len: range.len(),
            iov_base: self.area(range).as_mut_ptr().cast(),
        };
        let header = self.area(at..at + TRANSFER_BYTES).as_mut_ptr().cast::<mmsghdr>();
        // SAFETY: the header is aligned, and its other fields are zeros.
        unsafe {
            ((*header).msg_hdr.msg_iov, (*header).msg_hdr.msg_iovlen) = (&raw mut part, 1);
            checked(call(self.socket, header))?;
            Ok((*header).msg_len as usize)
        }
    }
}

impl Channel for SocketChannel {
    type Cipher = Evp;

    fn area(&mut self, range: Range<usize>) -> &mut [u8] {
        assert!(CUSTOM_ENDPOINT_AT < range.start && range.start <= range.end && range.end <= FILE_BYTES);
        // SAFETY: the range lies in the mapping. The proxy writes to no area while a server has the file.
        unsafe { std::slice::from_raw_parts_mut(self.shared.start.add(range.start), range.len()) }
    }

    fn publish(&mut self, generation: u64) {
        // SAFETY: the word is aligned, and lies in no area.
        unsafe { AtomicU64::from_ptr(self.shared.start.add(GENERATION_AT).cast()) }
            .store(generation, Ordering::Release);
        compiler_fence(Ordering::SeqCst);
    }

    fn receive(&mut self, into: Range<usize>, transfer_at: usize) -> io::Result<usize> {
        // SAFETY: the header describes a part of the mapping.
        self.transfer(into, transfer_at, |socket, header| unsafe {
            libc::recvmmsg(socket, header, 1, libc::MSG_DONTWAIT, null_mut())
        })
    }

    fn send(&mut self, from: Range<usize>, transfer_at: usize) -> io::Result<usize> {
        // SAFETY: the header describes a part of the mapping.
        let send =
            |socket, header| unsafe { libc::sendmmsg(socket, header, 1, libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL) };
        loop {
            match self.transfer(from.clone(), transfer_at, send) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                sent => return sent,
            }
            let began = Instant::now();
            while !is_ready(self.socket, libc::POLLOUT, SLICE_MS) {
                if is_stopping() || write_timeout_seconds() <= began.elapsed().as_secs() {
                    return Err(rustix::io::Errno::TIMEDOUT.into());
                }
            }
        }
    }

    fn wait_for_lease(&mut self) -> io::Result<()> {
        Ok(read_lease::wait(self.socket, is_stopping)?)
    }
}
