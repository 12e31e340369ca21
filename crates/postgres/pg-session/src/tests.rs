//! A small server in a shared state, killed before and after each of its steps, and a client that sends all its requests at once.

mod detached;
mod encryption;
mod hosts;
mod world;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use proptest::prelude::*;
use world::{Killed, World};

use crate::layout::{BOX_BYTES, HEADS_BYTES, SESSION_BYTES_MAX, SHARED_STATE_BYTES};
use crate::*;

fn whole(kind: u8, body: &[u8]) -> Vec<u8> {
    [&message::head(kind, body.len())[..], body].concat()
}

fn flush(shared_state: &mut SharedState<&mut World>) {
    shared_state.release();
    shared_state.send().expect("this socket never makes a sender wait");
}

fn say(shared_state: &mut SharedState<&mut World>, kind: u8, body: &[u8]) {
    let mut at = 0;
    while !shared_state.put(kind, body, &mut at) {
        flush(shared_state);
    }
}

/// The next message, if the client has sent it.
fn hear(shared_state: &mut SharedState<&mut World>) -> Option<(u8, Vec<u8>)> {
    let (mut heard, mut buffer) = (Vec::new(), [0; 8192]);
    loop {
        let count = shared_state.read(&mut buffer).ok()?;
        heard.extend_from_slice(&buffer[..count]);
        if let [kind, a, b, c, d, body @ ..] = &heard[..] {
            let length = u32::from_be_bytes([*a, *b, *c, *d]) as usize - 4;
            assert!(body.len() <= length, "one message at a time");
            if body.len() == length {
                return Some((*kind, body.to_vec()));
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Statement {
    Begin,
    Commit,
    Write,
    Read,
}

const STATEMENTS: [Statement; 4] = [Statement::Begin, Statement::Commit, Statement::Write, Statement::Read];
const DONE: Completion = Completion { tag: 1, rows: 1 };

/// A request of the client, by its number.
#[derive(Clone, Copy, Debug)]
struct Asked {
    statement: Statement,
    is_extended: bool,
    /// Of its text, and of each of the rows that it reads.
    bytes: usize,
}

#[derive(Default)]
struct Volume {
    executed: BTreeSet<u8>,
    rows: BTreeSet<u8>,
    commits: BTreeSet<u64>,
    transactions_count: u64,
}

/// As PostgreSQL and the library treat transaction blocks.
struct Server<'a> {
    shared_state: SharedState<&'a mut World>,
    volume: &'a mut Volume,
    block: Block,
    is_doomed: bool,
    written: Vec<u8>,
}

impl Server<'_> {
    fn run(world: &mut World, volume: &mut Volume, knows: bool) {
        let verdict = match world.left().commit() {
            _ if !knows => Verdict::Unknown,
            Some(commit) if volume.commits.contains(&commit.transaction) => Verdict::Committed,
            _ => Verdict::Lost,
        };
        let mut shared_state = world.take_up();
        let Resumption { block, answer } = shared_state.resume(verdict);
        match answer {
            Answer::Nothing => {}
            Answer::Completion(completion) => {
                assert_eq!(completion, DONE);
                say(&mut shared_state, message::COMPLETE, b"done");
            }
            Answer::Error(loss) => say(&mut shared_state, message::ERROR, &loss.error()),
        }
        flush(&mut shared_state);
        let mut server = Server {
            shared_state,
            volume,
            block,
            is_doomed: block != Block::None,
            written: Vec::new(),
        };
        while let Some((kind, body)) = hear(&mut server.shared_state) {
            if kind != b'S' {
                server.execute(body[0], STATEMENTS[usize::from(body[1])], body.len(), kind == b'Q');
            } else if server.block == Block::None {
                server.commit(Rest::Nothing);
            }
            if kind != b'E' {
                say(
                    &mut server.shared_state,
                    message::READY,
                    [b"I", b"T", b"E"][server.block as usize],
                );
                flush(&mut server.shared_state);
            }
        }
    }

    fn execute(&mut self, number: u8, statement: Statement, bytes: usize, is_query: bool) {
        if statement == Statement::Begin && self.block != Block::Failed {
            self.shared_state.note_block(true);
            self.block = Block::Open;
            return say(&mut self.shared_state, message::COMPLETE, b"done");
        }
        if statement == Statement::Commit {
            self.shared_state.note_block(false);
            self.block = Block::None;
        }
        self.shared_state.note_execution();
        assert!(self.volume.executed.insert(number), "{number} is executed twice");
        if self.is_doomed {
            self.is_doomed = self.block != Block::None;
            self.block = if self.is_doomed { Block::Failed } else { Block::None };
            say(&mut self.shared_state, message::ERROR, &Loss::Transaction.error());
            return flush(&mut self.shared_state);
        }
        match statement {
            Statement::Write => self.written.push(number),
            Statement::Read => (0..3).for_each(|_| say(&mut self.shared_state, b'D', &vec![number; bytes])),
            Statement::Begin | Statement::Commit => {}
        }
        if self.block == Block::None && (is_query || statement == Statement::Commit) {
            self.commit(Rest::Completion(DONE));
        }
        say(&mut self.shared_state, message::COMPLETE, b"done");
    }

    fn commit(&mut self, rest: Rest) {
        if !self.written.is_empty() {
            self.volume.transactions_count += 1;
            self.shared_state.note_commit(1, self.volume.transactions_count, rest);
            self.volume.commits.insert(self.volume.transactions_count);
            self.volume.rows.extend(self.written.drain(..));
        }
    }
}

/// The kinds and bodies of these whole messages.
fn messages(mut bytes: &[u8]) -> Vec<(u8, &[u8])> {
    let mut all = Vec::new();
    while let [kind, a, b, c, d, rest @ ..] = bytes {
        let (body, rest) = rest.split_at(u32::from_be_bytes([*a, *b, *c, *d]) as usize - 4);
        all.push((*kind, body));
        bytes = rest;
    }
    assert!(bytes.is_empty());
    all
}

/// What the client may conclude from its answers has to be so in the volume.
fn check(asked: &[Asked], to_client: &[u8], volume: &Volume, knows: bool) {
    let heard = messages(to_client);
    let answers: Vec<_> = heard
        .split_inclusive(|(kind, _)| *kind == message::READY)
        .skip(1)
        .collect();
    assert_eq!(answers.len(), asked.len(), "each request has one answer");
    let (mut is_in_block, mut written) = (false, Vec::new());
    for ((number, asked), answer) in (0..).zip(asked).zip(answers) {
        let errors: Vec<_> = answer.iter().filter(|(kind, _)| *kind == message::ERROR).collect();
        let count = |wanted| answer.iter().filter(|(kind, _)| *kind == wanted).count();
        assert!(errors.len() <= 1 && count(message::COMPLETE) <= 1);
        assert!(!errors.is_empty() || count(message::COMPLETE) == 1);
        assert!(!errors.is_empty() || asked.statement != Statement::Read || count(b'D') == 3);
        assert!(
            answer
                .iter()
                .all(|(kind, body)| *kind != b'D' || body.iter().all(|byte| *byte == number))
        );
        match asked.statement {
            Statement::Begin => is_in_block = true,
            Statement::Commit => is_in_block = false,
            Statement::Write => written.push(number),
            Statement::Read => {}
        }
        let status = answer.last().expect("it ends with one").1;
        assert_eq!(
            status != b"I",
            is_in_block,
            "a block ends only where its client ends it: {number}"
        );
        if is_in_block {
            continue;
        }
        let there = written.iter().filter(|row| volume.rows.contains(row)).count();
        match errors.first() {
            None => assert_eq!(there, written.len(), "acknowledged: {number}"),
            Some((_, error)) if *error == Loss::Transaction.error() => assert_eq!(there, 0, "called lost: {number}"),
            Some(_) => assert!(
                !knows && [0, written.len()].contains(&there),
                "called unknown: {number}"
            ),
        }
        written.clear();
    }
}

fn asked() -> impl Strategy<Value = Asked> {
    let bytes = prop_oneof![2..40_usize, 3000..9000_usize];
    (0..STATEMENTS.len(), any::<bool>(), bytes).prop_map(|(at, is_extended, bytes)| Asked {
        statement: STATEMENTS[at],
        is_extended,
        bytes,
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn whenever_backends_die_the_client_hears_whole_messages_and_the_truth(
        asked in prop::collection::vec(asked(), 1..40),
        lives in prop::collection::vec(0..150_usize, 1..4),
        piece_bytes in prop_oneof![Just(usize::MAX), 1000..5000_usize],
        knows: bool,
        cuts in prop::option::of(encryption::cuts()),
    ) {
        let mut from_client = Vec::new();
        for (number, asked) in (0..).zip(&asked) {
            let mut text = vec![number, asked.statement as u8];
            text.resize(asked.bytes, 0);
            from_client.extend(whole(if asked.is_extended { b'E' } else { b'Q' }, &text));
            from_client.extend(message::SYNC.iter().filter(|_| asked.is_extended));
        }
        let mut world = match &cuts {
            Some(cuts) => encryption::world(&from_client, cuts, piece_bytes),
            None => World::new(from_client, piece_bytes),
        };
        let mut volume = Volume::default();
        world.greet();
        for life in lives.into_iter().chain([usize::MAX]) {
            world.steps_left = life;
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| Server::run(&mut world, &mut volume, knows))) {
                prop_assert!(panic.is::<Killed>());
            }
            prop_assert!(world.left().outlook().can_move());
        }
        prop_assert_eq!(world.left().outlook(), Outlook::Idle);
        let heard = if cuts.is_some() { encryption::heard(&world.to_client).0 } else { world.to_client };
        check(&asked, &heard, &volume, knows);
    }

    #[test]
    fn any_bytes_are_a_journal_or_refused(bytes in prop::collection::vec(prop_oneof![0..3_u8, any::<u8>()], 0..64)) {
        if let Some(session) = Session::read(&bytes) {
            let journal = session.journal();
            prop_assert_eq!(Session::read(&journal), Some(session));
        }
    }

    #[test]
    fn any_heads_make_a_detached_session_that_stays_within_the_shared_state(heads in prop::collection::vec(prop_oneof![3 => Just(0), 1 => any::<u8>()], HEADS_BYTES)) {
        let (mut read, mut written) = (Vec::new(), Vec::new());
        let Ok(detached_session) = DetachedSession::pack(|at, buffer| {
            if read.is_empty() {
                buffer.copy_from_slice(&heads);
            }
            read.push(at..at + buffer.len());
            Ok::<_, !>(())
        });
        let Ok(()) = detached_session.unpack(&[], |at, bytes| {
            written.push(at..at + bytes.len());
            Ok::<_, !>(())
        });
        prop_assert!(read.iter().all(|part| part.end <= SHARED_STATE_BYTES));
        prop_assert_eq!(read, written);
    }

    #[test]
    fn any_bytes_of_a_client_are_handed_on_as_they_came(bytes in prop::collection::vec(prop_oneof![0..9_u8, any::<u8>()], 0..200)) {
        let mut world = World::new(bytes.clone(), 7);
        let (mut shared_state, mut heard, mut buffer) = (world.greet(), Vec::new(), [0; 16]);
        while let Ok(count) = shared_state.read(&mut buffer) {
            heard.extend_from_slice(&buffer[..count]);
        }
        prop_assert!(bytes.starts_with(&heard) && bytes.len() < heard.len() + message::HEAD_BYTES);
    }
}

#[test]
fn a_change_of_the_session_counts_once_its_answer_is_released() {
    let parse = |name: &str| whole(b'P', format!("{name}\0SELECT 1\0\0\0").as_bytes());
    let sent = [
        parse("kept"),
        parse(""),
        whole(b'H', b""),
        whole(b'C', b"Skept\0"),
        parse("lost"),
    ];
    let mut world = World::new(sent.concat(), 3);
    let mut shared_state = world.greet();
    while let Some((kind, _)) = hear(&mut shared_state) {
        if let Some(name) = shared_state.name_parsed().map(<[u8]>::to_vec) {
            shared_state.keep_statement(&name, b"as the backend has it");
        } else if kind == b'P' {
            shared_state.keep_unnamed(parse(""));
        }
        match kind {
            b'P' => say(&mut shared_state, message::PARSED, b""),
            b'C' => say(&mut shared_state, message::CLOSED, b""),
            _ => flush(&mut shared_state),
        }
    }
    let names = |shared_state: &mut SharedState<&mut World>| -> Vec<Vec<u8>> {
        shared_state
            .session()
            .all(Topic::Statement)
            .map(|(name, _)| name.to_vec())
            .collect()
    };
    assert_eq!(names(&mut shared_state), [b"lost"]);
    assert_eq!(shared_state.session().get(Topic::Unnamed, &[]), Some(&parse("")[..]));
    let mut shared_state = world.take_up();
    assert_eq!(
        shared_state.resume(Verdict::Unknown).answer,
        Answer::Error(Loss::Transaction)
    );
    assert_eq!(names(&mut shared_state), [b"kept"]);
    assert_eq!(
        shared_state.session().get(Topic::Unnamed, &[]),
        None,
        "the request may have replaced it"
    );
}

#[test]
fn a_journal_grows_with_the_session_and_not_with_its_age() {
    let mut world = World::new(Vec::new(), usize::MAX);
    let mut shared_state = world.greet();
    let mut answer = |name: u32, bytes: usize, is_closed: bool| {
        shared_state.keep_statement(&name.to_le_bytes(), &vec![1; bytes]);
        if is_closed {
            shared_state.forget_statement(&name.to_le_bytes());
        }
        say(&mut shared_state, message::READY, b"I");
        flush(&mut shared_state);
        *shared_state.conversation()
    };
    for name in 0..10_000 {
        assert!(answer(name, 100, name % 100 != 0).journal.written < 32 << 10);
    }
    let large = answer(1, SESSION_BYTES_MAX / 2, false);
    assert_eq!(large.outlook(), Outlook::Idle);
    let mut shared_state = world.take_up();
    shared_state.settle();
    assert_eq!(
        shared_state.conversation().is_second_journal,
        large.is_second_journal,
        "nor with its backends"
    );
    shared_state.keep_statement(b"more", &vec![1; SESSION_BYTES_MAX]);
    shared_state.settle();
    assert!(shared_state.conversation().is_pinned(PinReason::Size));
}

#[test]
fn a_client_amid_a_long_message_cannot_move_and_is_told_nothing() {
    let mut world = World::new(whole(b'Q', b"?"), usize::MAX);
    let (mut shared_state, row, mut at) = (world.greet(), vec![7; 2 * BOX_BYTES], 0);
    hear(&mut shared_state);
    while !shared_state.put(b'D', &row, &mut at) {
        flush(&mut shared_state);
        let outlook = shared_state.conversation().outlook();
        assert!(!outlook.can_move() && !outlook.may_be_told());
    }
    flush(&mut shared_state);
    assert_eq!(
        shared_state.conversation().outlook(),
        Outlook::Waiting { has_all: true }
    );
    assert_eq!(messages(&world.to_client)[1], (b'D', &row[..]));
}

#[test]
fn a_request_that_ends_each_backend_is_given_up() {
    let mut world = World::new(whole(b'Q', b"?"), usize::MAX);
    hear(&mut world.greet());
    let mut attempts = 0;
    while world.left().outlook().can_move() {
        let mut shared_state = world.take_up();
        shared_state.resume(Verdict::Unknown);
        assert_eq!(hear(&mut shared_state), Some((b'Q', b"?".to_vec())));
        attempts += 1;
    }
    assert_eq!(attempts, 5);
}

#[test]
fn a_journal_does_not_grow_with_the_time_slices_of_its_client() {
    let mut world = World::new(whole(b'Q', b"text").repeat(3), usize::MAX);
    world.greet();
    for _ in 0..3 {
        let mut shared_state = world.take_up();
        shared_state.resume(Verdict::Unknown);
        assert!(hear(&mut shared_state).is_some());
        say(&mut shared_state, message::READY, b"I");
        flush(&mut shared_state);
        assert_eq!(shared_state.journal(), b"");
    }
}
