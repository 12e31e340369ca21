//! The shared state's memory, which the endpoint has, too, and the client's socket.

use std::cell::Cell;
use std::ffi::c_int;
use std::io;
use std::mem::offset_of;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::ptr::null_mut;
use std::rc::Rc;
use std::sync::atomic::{Ordering, fence};

use pg_session::layout::{
    Area, FILE_BYTES, HEAD_BYTES, NUMBERS_AT, RECEIVED_AT, SENT_AT, SHARED_STATE_BYTES, head_at, state_behind,
};
use pg_session::{Channel, Conversation};

/// The start of a head. `recvmmsg` and `sendmmsg` write their count into the header that they are given, before they return: so it is
/// in the shared state even if the process never runs again.
#[repr(C)]
struct Head {
    /// The outlook and the preload pin.
    summary: [u8; 8],
    receiving: libc::mmsghdr,
    sending: libc::mmsghdr,
}

const _: () = {
    assert!(size_of::<Head>() <= NUMBERS_AT);
    assert!(offset_of!(Head, receiving) + offset_of!(libc::mmsghdr, msg_len) == RECEIVED_AT);
    assert!(offset_of!(Head, sending) + offset_of!(libc::mmsghdr, msg_len) == SENT_AT);
    assert!(head_at(0).is_multiple_of(align_of::<Head>()) && head_at(1).is_multiple_of(align_of::<Head>()));
};

/// The first word of a shared state is 0 until a head is published. Then its lowest bit names the head, and the others this build's
/// [`Conversation`]. Another version of the library takes no client up.
const WRITTEN: u32 = 0x51A7_0000 | (size_of::<Conversation>() as u32) << 4 | VERSION << 1;
const VERSION: u32 = 5;

/// Right after an answer most clients have said nothing new yet. Where that was so, the backend saves itself the look so many times.
const WAITS_IN_A_ROW: u8 = 15;

/// Where a shared state is.
#[derive(Clone)]
pub(super) struct Place {
    file: Rc<OwnedFd>,
    pub(super) number: u8,
}

/// See the module.
pub struct SharedChannel {
    memory: *mut u8,
    place: Place,
    socket: c_int,
    /// Something was sent since the last read.
    has_sent: Cell<bool>,
    /// So many more times the backend waits for its client's reply before it looks for it.
    waits_left: u8,
}

impl SharedChannel {
    /// Maps this backend's first shared state. Each of its clients is on PostgreSQL's `socket`.
    pub fn map(file: OwnedFd, socket: c_int) -> io::Result<SharedChannel> {
        if rustix::fs::fstat(&file)?.st_size != FILE_BYTES as i64 {
            return Err(io::Error::other("its shared session state has a different size"));
        }
        let file = Rc::new(file);
        SharedChannel::map_behind(&Place { file, number: 0 }, 0, socket)
    }

    /// Maps the shared state that comes so many behind another one.
    pub(super) fn map_behind(other: &Place, count: usize, socket: c_int) -> io::Result<SharedChannel> {
        let (file, (number, start)) = (other.file.clone(), state_behind(other.number, count));
        let (access, sharing) = (
            libc::PROT_READ | libc::PROT_WRITE,
            libc::MAP_SHARED | libc::MAP_NORESERVE,
        );
        // SAFETY: a new mapping of a part of a file that nobody cuts.
        let memory = unsafe {
            libc::mmap(
                null_mut(),
                SHARED_STATE_BYTES,
                access,
                sharing,
                file.as_raw_fd(),
                start as i64,
            )
        };
        if memory == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let channel = SharedChannel {
            memory: memory.cast(),
            place: Place { file, number },
            socket,
            has_sent: Cell::new(false),
            waits_left: 0,
        };
        match channel.selector() {
            selector if selector == 0 || selector & !1 == WRITTEN => Ok(channel),
            _ => Err(io::Error::other("its shared session state has a different version")),
        }
    }

    /// What the last backend has left.
    pub fn left(&self) -> Conversation {
        if self.selector() == 0 {
            return Conversation::default();
        }
        // SAFETY: a backend of this version has published this head, and is gone.
        Conversation::read_head(unsafe { &*self.head(self.selector()).cast() }).expect("it was published whole")
    }

    pub(super) fn socket(&self) -> c_int {
        self.socket
    }

    pub(super) fn place(&self) -> &Place {
        &self.place
    }

    /// The caller waits for the client by itself.
    pub(super) fn expect_input(&self) {
        self.has_sent.set(false);
    }

    /// The client's socket and the file of shared states.
    pub(super) fn files(&self) -> [BorrowedFd<'_>; 2] {
        // SAFETY: PostgreSQL keeps its socket open to the end of the process.
        [unsafe { BorrowedFd::borrow_raw(self.socket) }, self.place.file.as_fd()]
    }

    fn selector(&self) -> u32 {
        // SAFETY: the mapping's first word.
        unsafe { self.memory.cast::<u32>().read_volatile() }
    }

    fn head(&self, selector: u32) -> *mut Head {
        self.memory.wrapping_add(head_at(selector as usize & 1)).cast()
    }

    fn send_bytes(&self, bytes: *const [u8]) -> io::Result<usize> {
        self.has_sent.set(true);
        let (head, socket) = (self.head(self.selector()), self.socket);
        // SAFETY: a field of the published head; one header, as `transfer` has filled it in. The kernel only reads the bytes.
        unsafe {
            let send = |header| libc::sendmmsg(socket, header, 1, libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL);
            SharedChannel::transfer(bytes.cast_mut(), &raw mut (*head).sending, send)
        }
    }

    /// Has `call` move these bytes by one message's header.
    fn transfer(
        bytes: *mut [u8],
        header: *mut libc::mmsghdr,
        call: impl FnOnce(*mut libc::mmsghdr) -> c_int,
    ) -> io::Result<usize> {
        let mut piece = libc::iovec {
            iov_base: bytes.cast(),
            iov_len: bytes.len(),
        };
        // SAFETY: the header is in the mapping, and zero but for these two fields and its count. `piece` outlives the call.
        unsafe {
            ((*header).msg_hdr.msg_iov, (*header).msg_hdr.msg_iovlen) = (&raw mut piece, 1);
            match call(header) {
                1 => Ok((*header).msg_len as usize),
                _ => Err(io::Error::last_os_error()),
            }
        }
    }
}

impl Drop for SharedChannel {
    fn drop(&mut self) {
        // SAFETY: the mapping, of which nothing is borrowed any more.
        unsafe { libc::munmap(self.memory.cast(), SHARED_STATE_BYTES) };
    }
}

impl Channel for SharedChannel {
    fn area(&mut self, area: Area) -> &mut [u8] {
        let range = area.range();
        // SAFETY: a part of the mapping that the endpoint writes only while this backend has no client.
        unsafe { std::slice::from_raw_parts_mut(self.memory.add(range.start), range.len()) }
    }

    fn publish(&mut self, conversation: &Conversation) {
        let next = WRITTEN | !self.selector() & 1;
        let head = self.head(next);
        // SAFETY: the head that does not count, and the mapping's first word. The proxy may read them meanwhile for a
        // checkpoint. The fences keep the order, and cost no instruction on x86-64.
        unsafe {
            conversation.write_head(&mut *head.cast::<[u8; HEAD_BYTES]>());
            fence(Ordering::AcqRel);
            self.memory.cast::<u32>().write_volatile(next);
            fence(Ordering::AcqRel);
        }
    }

    fn receive(&mut self, area: Area, into: Range<usize>) -> io::Result<usize> {
        let follows_answer = self.has_sent.take();
        if follows_answer && self.waits_left != 0 {
            self.waits_left -= 1;
            return Err(io::Error::from_raw_os_error(libc::EAGAIN));
        }
        let (head, socket) = (self.head(self.selector()), self.socket);
        // SAFETY: a field of the published head; one header, as `transfer` has filled it in.
        let received = unsafe {
            let receive = |header| libc::recvmmsg(socket, header, 1, libc::MSG_DONTWAIT, null_mut());
            SharedChannel::transfer(&raw mut self.area(area)[into], &raw mut (*head).receiving, receive)
        };
        if follows_answer && received.is_err() {
            self.waits_left = WAITS_IN_A_ROW;
        }
        received
    }

    fn send(&mut self, from: Range<usize>) -> io::Result<usize> {
        let bytes = &raw const self.area(Area::Outbox)[from];
        self.send_bytes(bytes)
    }

    fn send_record(&mut self, rest: &[u8]) -> io::Result<usize> {
        self.send_bytes(rest)
    }
}
