//! Open files that go with a few bytes over a unix socket (`SCM_RIGHTS`), as between the endpoint and a backend.
//!
//! Invariant: no program that the receiver starts inherits such a file.

pub mod relayed;

use std::io::{IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::io::Result;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    recvmsg, sendmsg,
};

/// For a client's socket and its slate.
const ROOM_BYTES: usize = rustix::cmsg_space!(ScmRights(2));

/// Sends bytes with two files at most, in one call of the kernel. Gives how many bytes have left.
pub fn send(socket: impl AsFd, bytes: &[u8], files: &[BorrowedFd<'_>]) -> Result<usize> {
    let mut room = [MaybeUninit::uninit(); ROOM_BYTES];
    let mut attached = SendAncillaryBuffer::new(&mut room);
    assert!(attached.push(SendAncillaryMessage::ScmRights(files)));
    sendmsg(socket, &[IoSlice::new(bytes)], &mut attached, SendFlags::NOSIGNAL)
}

/// Receives in one call of the kernel. Gives how many bytes have come, and the files with them.
pub fn receive(socket: impl AsFd, into: &mut [u8]) -> Result<(usize, Vec<OwnedFd>)> {
    let mut room = [MaybeUninit::uninit(); ROOM_BYTES];
    let mut attached = RecvAncillaryBuffer::new(&mut room);
    let received = recvmsg(
        socket,
        &mut [IoSliceMut::new(into)],
        &mut attached,
        RecvFlags::CMSG_CLOEXEC,
    )?;
    let files = attached.drain().filter_map(|message| match message {
        RecvAncillaryMessage::ScmRights(files) => Some(files),
        _ => None,
    });
    Ok((received.bytes, files.flatten().collect()))
}
