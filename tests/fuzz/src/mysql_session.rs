//! A session of MariaDB or MySQL between any client and any server, which is killed at some step and replaced.
//!
//! An input is a mode, the step, the client's login and requests, a damage to the detached session, and the server's answers.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};
use std::ops::Range;

use innodb_session::layout::{COUNT_AT, FILE_BYTES, GENERATION_AT};
use innodb_session::{
    Account, Beginning, Channel, DetachedSession, Facts, Fate, Handshake, Head, PinReason, Results, Server, Session,
};
use pg_session::record::{APPLICATION_DATA, Number, Ring, Secrets};

use crate::input::{Input, part};

const OK: &[u8] = b"\x07\0\0\x01\0\0\0\x02\0\0\0";
/// The allocator takes a block of this size from the kernel, and does not clear it.
const MEMORY_BYTES: usize = FILE_BYTES + (32 << 20);

/// What outlives a server.
#[derive(Default)]
struct World {
    server: Stateless,
    input: RefCell<VecDeque<u8>>,
    output: RefCell<Vec<u8>>,
    transfer_bytes_max: usize,
    steps_left: Cell<usize>,
    /// What the file held when the server was killed. Nothing that it does afterwards has an effect.
    killed: RefCell<Option<DetachedSession>>,
}

struct Socket<'a> {
    world: &'a World,
    memory: Vec<u8>,
}

impl Socket<'_> {
    fn read_at(&self, at: usize, into: &mut [u8]) -> io::Result<()> {
        (&self.memory[at..]).read_exact(into)
    }

    fn step(&self) -> io::Result<()> {
        if self
            .world
            .steps_left
            .replace(self.world.steps_left.get().wrapping_sub(1))
            == 0
        {
            let session = DetachedSession::pack(&|at, into| self.read_at(at, into));
            self.world
                .killed
                .replace(Some(session.expect("the file is always consistent")));
        }
        self.world
            .killed
            .borrow()
            .as_ref()
            .map_or(Ok(()), |_| Err(ErrorKind::BrokenPipe.into()))
    }

    fn count(&mut self, transfer_at: usize, count: usize) -> io::Result<usize> {
        self.memory[transfer_at + COUNT_AT..][..4].copy_from_slice(&(count as u32).to_le_bytes());
        self.step().map(|()| count)
    }
}

impl Channel for Socket<'_> {
    type Cipher = Ring;

    fn area(&mut self, range: Range<usize>) -> &mut [u8] {
        drop(self.step());
        &mut self.memory[range]
    }

    fn publish(&mut self, generation: u64) {
        self.area(GENERATION_AT..GENERATION_AT + 8)
            .copy_from_slice(&generation.to_le_bytes());
        drop(self.step());
    }

    fn receive(&mut self, into: Range<usize>, transfer_at: usize) -> io::Result<usize> {
        self.step()?;
        let count = into.len().min(self.world.transfer_bytes_max);
        match self.world.input.borrow_mut().read(&mut self.memory[into][..count])? {
            0 => Err(ErrorKind::WouldBlock.into()),
            count => self.count(transfer_at, count),
        }
    }

    fn send(&mut self, from: Range<usize>, transfer_at: usize) -> io::Result<usize> {
        self.step()?;
        let count = from.len().min(self.world.transfer_bytes_max);
        self.world.output.borrow_mut().extend(&self.memory[from][..count]);
        self.count(transfer_at, count)
    }

    fn wait_for_lease(&mut self) -> io::Result<()> {
        self.step()
    }
}

/// A session in autocommit mode whose state never changes.
#[derive(Default)]
struct Stateless {
    is_mysql: bool,
}

impl Server for Stateless {
    fn history(&self) -> &[u8] {
        b"one"
    }

    fn account(&self) -> Option<Account> {
        Some(Account::default())
    }

    fn database(&self) -> &[u8] {
        b"shop"
    }

    fn role(&self) -> Cow<'_, [u8]> {
        Cow::default()
    }

    fn is_mysql(&self) -> bool {
        self.is_mysql
    }

    fn is_reader(&self) -> bool {
        false
    }

    fn setting(&self, _: &str) -> Option<Vec<u8>> {
        None
    }

    fn take_assigned_settings(&self) -> Vec<String> {
        Vec::new()
    }

    fn facts(&self) -> Facts {
        Facts {
            autocommits: true,
            ..Facts::default()
        }
    }

    fn pin(&self) -> Option<PinReason> {
        None
    }

    fn restore_results(&self, _: Results) {}

    fn is_recalled(&self) -> bool {
        false
    }

    fn is_stopping(&self) -> bool {
        false
    }
}

fn secrets() -> Secrets {
    Secrets::new(0x1301, &[1; 32], &[2; 32]).expect("a known suite")
}

impl World {
    /// The lowest bit of the mode selects TLS, the highest MySQL, and the others the size of transfers.
    fn new(mode: u8, steps_count: usize, requests: &[u8]) -> World {
        let (mut key, mut records) = (secrets().client_key(), Vec::new());
        for (number, chunk) in (0..).zip(requests.chunks(40)) {
            key.encrypt(Number(number), APPLICATION_DATA, chunk, &mut records);
        }
        World {
            input: RefCell::new(if mode % 2 == 1 { records } else { requests.to_vec() }.into()),
            transfer_bytes_max: 4 << (mode / 2 % 8),
            steps_left: Cell::new(steps_count),
            server: Stateless { is_mysql: 128 <= mode },
            ..World::default()
        }
    }

    /// Runs the first server, and returns the session if that was killed.
    fn begin(&self, login: &[u8], has_tls: bool, answer: &mut dyn FnMut(&[u8]) -> Vec<u8>) -> Option<DetachedSession> {
        let mut handshake = Handshake::default();
        handshake.note_input(login);
        let beginning = Beginning {
            handshake,
            connection_id: 1,
            positions: [0; 2],
            tls: has_tls.then(|| (secrets(), [Number(0); 2])),
        };
        self.serve(
            Session::begin(
                Socket {
                    world: self,
                    memory: vec![0; MEMORY_BYTES],
                },
                beginning,
                &self.server,
            )?,
            answer,
        );
        self.killed.take()
    }

    fn resume(&self, encoded: &[u8], answer: &mut dyn FnMut(&[u8]) -> Vec<u8>) -> io::Result<()> {
        let (session, mut socket) = (
            DetachedSession::decode(encoded)?,
            Socket {
                world: self,
                memory: vec![0; MEMORY_BYTES],
            },
        );
        session.clone().farewell::<Ring>(&session.description().failure)?;
        if session.fate() == Fate::Continues {
            session.unpack(&mut |at, mut bytes| bytes.read(&mut socket.memory[at..]).map(drop))?;
            let head = Head::read(&|at, into| socket.read_at(at, into))?;
            self.serve(Session::resume(socket, head)?, answer);
        }
        Ok(())
    }

    fn serve(&self, mut session: Session<Socket<'_>>, answer: &mut dyn FnMut(&[u8]) -> Vec<u8>) {
        let (mut output, mut request) = (OK.to_vec(), [0; 1024]);
        while output.chunks(9).all(|chunk| session.write(chunk, &self.server).is_ok())
            && let Ok(count @ 1..) = session.read(&mut request, &self.server)
            && self.killed.borrow().is_none()
        {
            output = if session.resumed_account().is_some() {
                OK.to_vec()
            } else {
                answer(&request[..count])
            };
        }
    }
}

pub(crate) fn converse(data: &[u8]) {
    let mut input = Input::new(data);
    let (mode, steps_count, login, requests) = (input.u8(), input.u16(), input.part(), input.part());
    let (world, damage_at, damage) = (World::new(mode, steps_count.into(), requests), input.u16(), input.u8());
    let mut answer = |_: &[u8]| input.part().to_vec();
    if let Some(mut encoded) = world
        .begin(login, mode % 2 == 1, &mut answer)
        .map(|session| session.encode())
    {
        let at = usize::from(damage_at) % encoded.len();
        encoded[at] ^= damage;
        assert!(world.resume(&encoded, &mut answer).is_ok() || damage != 0);
    }
}

fn packets(first_sequence: u8, payloads: &[&[u8]]) -> Vec<u8> {
    let packet = |(payload, sequence): (&&[u8], u8)| [&[payload.len() as u8, 0, 0, sequence], *payload].concat();
    payloads.iter().zip(first_sequence..).flat_map(packet).collect()
}

/// It has the 4.1 protocol without EOF packets, and caches metadata.
fn login() -> Vec<u8> {
    packets(
        1,
        &[&[&[0, 0x82, 0, 1][..], &[0; 24], &[16, 0, 0, 0], b"ann\0\0"].concat()],
    )
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let rows = packets(1, &[b"\x01", b"column", b"\x011", b"\xfe\0\0\x42\0\0\0"]);
    let exchanges: [(&[u8], &[u8]); 8] = [
        (
            b"\x16SELECT ?",
            &packets(1, &[b"\0\x01\0\0\0\x01\0\x01\0\0\0\0", b"parameter", b"column"]),
        ),
        (b"\x17\xff\xff\xff\xff\0\x01\0\0\0\0\x01\x01\0\x05", &rows),
        (b"\x03/* a */ BEGIN", b"\x07\0\0\x01\0\0\0\x03\0\0\0"),
        (b"\xfa\x01\0\0\0\0\0\0\x05", OK),
        (b"\x17\x01\0\0\0\x01\x01\0\0\0\0\0\x05", &rows),
        (b"\x19\x01\0\0\0", b""),
        (b"\x11bob\0\0\0\x2d\0", OK),
        (b"\x1f", OK),
    ];
    let requests = exchanges.map(|(request, _)| packets(0, &[request])).concat();
    let rest = [
        part(&login()),
        part(&requests),
        vec![0; 3],
        exchanges.map(|(_, answer)| part(answer)).concat(),
    ]
    .concat();
    (0..16)
        .map(|mode| [&[mode, 160 - 9 * mode, 0][..], &rest].concat())
        .collect()
}

#[cfg(test)]
mod tests {
    use pg_session::record::{Content, wanted_bytes};

    use super::*;

    fn decrypted(mut records: &mut [u8]) -> Vec<u8> {
        let (mut key, mut number, mut data) = (secrets().server_key(), Number(0), Vec::new());
        while let Some(record) = records.split_off_mut(..wanted_bytes(records).unwrap()) {
            let Ok(Content::Data(bytes)) = key.open(number, record) else {
                panic!("{number:?} is damaged")
            };
            data.extend(bytes);
            number = number.next();
        }
        data
    }

    #[test]
    fn after_a_kill_at_any_step_each_request_has_one_true_answer() {
        let requests = [
            &b"\x03INSERT INTO t VALUES (1)"[..],
            b"\x0e",
            b"\x03SELECT 1",
            b"\x03DELETE FROM t",
        ]
        .map(|request| packets(0, &[request]));
        for mode in 0..12 {
            for step in 0.. {
                let (world, mut executed) = (World::new(mode, step, &requests.concat()), Vec::new());
                let mut answer = |request: &[u8]| {
                    executed.push(request.to_vec());
                    OK.to_vec()
                };
                let Some(session) = world.begin(&login(), mode % 2 == 1, &mut answer) else {
                    break;
                };
                world.resume(&session.encode(), &mut answer).unwrap();
                let output = if mode % 2 == 1 {
                    decrypted(&mut world.output.take())
                } else {
                    world.output.take()
                };
                let Some(mut rest) = output.strip_prefix(OK) else {
                    assert!(output.is_empty() && executed.is_empty(), "mode {mode}, step {step}");
                    continue;
                };
                for (request, error) in requests.iter().zip([Some(1180), None, Some(1213), Some(1180)]) {
                    let count = executed.iter().filter(|one| *one == request).count();
                    let is_true = match rest.split_off(..4 + usize::from(rest[0])).unwrap() {
                        [_, 0, 0, 1, 0xff, low, high, ..] => {
                            error == Some(u16::from_le_bytes([*low, *high])) && count <= 1
                        }
                        told => told == OK && (count == 1 || error.is_none()),
                    };
                    assert!(is_true, "mode {mode}, step {step}");
                }
                assert!(rest.is_empty());
            }
        }
    }
}
