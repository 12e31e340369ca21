use std::fs;
use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use jiff::{SignedDuration, Timestamp};

use crate::config::{LINE_BYTES_MAX, REFUSALS_BURST_MAX};
use crate::throttle::Throttle;
use crate::*;

const RETENTION: Retention = Retention {
    period: Duration::from_secs(3600),
    bytes_max: 256 << 10,
};

/// A log with small files, which is deleted at the end of its test.
struct Fixture(Log);

impl Fixture {
    fn new(name: &str) -> io::Result<Fixture> {
        let log = Log::new(std::env::temp_dir().join(format!("borealis-audit-{name}-{}", std::process::id())));
        log.append(&[])?;
        log.plan_expiry(RETENTION, Timestamp::now())?;
        Ok(Fixture(log))
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        fs::remove_dir_all(self.0.folder()).expect("the test's folder");
    }
}

fn login(user: impl std::fmt::Display) -> Entry {
    Entry::new(Kind::Login, "connect").user(user)
}

/// Appends files of ten entries each.
fn fill(log: &Log, files_count: usize) -> io::Result<()> {
    (0..files_count).try_for_each(|_| log.append(&vec![login("app").statement("x".repeat(7000)); 10]))
}

fn entries(log: &Log) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for file in log.files()? {
        file.visit(|line| entries.extend(line.entry()))?;
    }
    Ok(entries)
}

fn fault(log: &Log, heads: &[&Head], expired_sequence: Option<u64>) -> Option<(u64, Problem)> {
    let heads = heads.iter().copied().cloned().collect();
    let verified = log
        .verify(&Anchors {
            heads,
            expired_sequence,
        })
        .expect("readable files");
    verified.err().map(|fault| (fault.sequence, fault.problem))
}

#[test]
fn the_format_of_a_line_does_not_change() {
    let entry = Entry {
        time: Timestamp::UNIX_EPOCH.into(),
        ..login("app")
    };
    let fields =
        r#""time":"1970-01-01T00:00:00.000000Z","kind":"login","action":"connect","outcome":"succeeded","user":"app""#;
    let (previous, hash) = (
        "0".repeat(64),
        "8b8a3027b4b3549e4983d73c9f18c2b20ed2529f39ff585622a5279b99ca3b8d",
    );
    assert_eq!(
        Head::default().extend(&entry),
        format!("{{\"sequence\":1,{fields},\"previous\":\"{previous}\",\"hash\":\"{hash}\"}}\n")
    );
}

#[test]
fn no_text_ends_its_field_or_its_line() {
    let forged = Head::default().extend(&login("forged"));
    for text in [format!("\"}}\n{forged}"), "\0".repeat(1 << 20), "€".repeat(9000)] {
        let entry = login(&text).database(&text).refused(&text).statement(&text);
        let line = Head::default().extend(&entry);
        assert_eq!(line.lines().count(), 1);
        assert!((line.len() as u64) < LINE_BYTES_MAX);
        assert_eq!(Line::parse(line.as_bytes()).and_then(|line| line.entry()), Some(entry));
        assert!((1..line.len().min(2000)).all(|start| Line::parse(&line.as_bytes()[start..]).is_none()));
    }
}

#[test]
fn every_changed_bit_is_found() {
    let line = Head::default().extend(&login("app")).into_bytes();
    for bit in 0..line.len() * 8 {
        let mut changed = line.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        assert!(
            Verifier::new(1, &Anchors::default()).check_line(&changed).is_err(),
            "bit {bit}"
        );
    }
}

#[test]
fn verification_names_the_first_bad_entry() -> io::Result<()> {
    let Fixture(log) = &Fixture::new("edits")?;
    fill(log, 3)?;
    let (files, head) = (log.files()?, log.head()?);
    let check = |file: usize, edit: &dyn Fn(&mut Vec<String>), expected: (u64, Problem)| {
        let original = fs::read_to_string(&files[file].path)?;
        let mut lines = original.split_inclusive('\n').map(str::to_owned).collect();
        edit(&mut lines);
        match lines.is_empty() {
            true => fs::remove_file(&files[file].path)?,
            false => fs::write(&files[file].path, lines.concat())?,
        }
        assert_eq!(fault(log, &[&head], None), Some(expected));
        fs::write(&files[file].path, original)
    };
    let rewrite = |lines: &mut [String]| {
        let mut head = Line::parse(lines[0].as_bytes()).expect("an entry").head();
        lines[1..].fill_with(|| head.extend(&login("other")));
    };
    check(
        1,
        &|lines| lines[2] = lines[2].replace("app", "bob"),
        (13, Problem::Changed),
    )?;
    check(1, &|lines| drop(lines.remove(2)), (13, Problem::Displaced(14)))?;
    check(0, &|lines| drop(lines.remove(0)), (1, Problem::Displaced(2)))?;
    check(
        1,
        &|lines| lines.insert(2, lines[1].clone()),
        (13, Problem::Displaced(12)),
    )?;
    check(1, &|lines| lines.swap(2, 5), (13, Problem::Displaced(16)))?;
    check(1, &|lines| lines.insert(2, "\n".to_owned()), (13, Problem::Malformed))?;
    check(1, &|lines| lines.push("{".to_owned()), (21, Problem::Malformed))?;
    check(1, &|lines| rewrite(&mut lines[1..3]), (13, Problem::Replaced))?;
    check(0, &Vec::clear, (1, Problem::MissingFile))?;
    check(1, &Vec::clear, (11, Problem::MissingFile))?;
    check(2, &Vec::clear, (21, Problem::Truncated(30)))?;
    check(2, &|lines| lines.truncate(9), (30, Problem::Truncated(30)))?;
    check(2, &|lines| rewrite(lines), (30, Problem::Rewritten))?;
    assert_eq!(fault(log, &[&head], Some(0)), None);
    Ok(())
}

#[test]
fn a_later_head_must_descend_from_the_earlier_one() -> io::Result<()> {
    let Fixture(log) = &Fixture::new("between")?;
    let mut heads = vec![log.head()?];
    for _ in 0..2 {
        log.append(&[login("a"), login("b")])?;
        heads.push(log.head()?);
        fill(log, 1)?;
        heads.push(log.head()?);
    }
    for earlier in &heads {
        assert_eq!(log.verify_between(earlier, &log.head()?)?, Ok(()));
    }
    log.archive()?;
    for _ in 0..3 {
        fill(log, 1)?;
        for earlier in &heads[1..] {
            assert!(log.verify_between(earlier, &log.head()?)?.is_err());
        }
    }
    Ok(())
}

#[test]
fn the_chain_continues_after_a_write_that_was_torn_at_any_byte() -> io::Result<()> {
    let Fixture(log) = &Fixture::new("torn")?;
    fill(log, 1)?;
    log.append(&[login("a"), login("b")])?;
    let path = log.files()?.remove(1).path;
    let whole = fs::read(&path)?;
    for length in 0..whole.len() {
        fs::remove_file(&path)?;
        fs::write(&path, &whole[..length])?;
        assert_eq!(fault(log, &[], None), None);
        log.append(&[login("c")])?;
        assert_eq!(fault(log, &[], None), None);
        let is_torn = whole[..length].last().is_some_and(|last| *last != b'\n');
        assert_eq!(entries(log)?.iter().any(|entry| entry.action == "repair"), is_torn);
    }
    Ok(())
}

#[test]
fn a_damaged_last_line_stays_and_does_not_stop_the_log() -> io::Result<()> {
    let Fixture(log) = &Fixture::new("damaged")?;
    log.append(&[login("a")])?;
    let path = log.files()?.remove(0).path;
    fs::write(&path, fs::read_to_string(&path)? + "damage\n")?;
    log.append(&[login("b")])?;
    assert_eq!(log.head()?.sequence, 2);
    assert_eq!(fault(log, &[], None), Some((2, Problem::Malformed)));
    Ok(())
}

#[test]
fn concurrent_writers_make_one_chain() -> io::Result<()> {
    let Fixture(log) = &Fixture::new("writers")?;
    start(log.clone(), "proxy", Some("main"))?;
    std::thread::scope(|scope| {
        for writer in 0..3 {
            scope.spawn(move || (0..100).for_each(|_| log.append(&[login(writer)]).expect("an append")));
        }
        (0..100).for_each(|_| record(login("queued")));
    });
    flush();
    assert_eq!((fault(log, &[], None), log.head()?.sequence), (None, 400));
    assert_eq!(
        entries(log)?.iter().filter(|entry| entry.cluster.is_some()).count(),
        100
    );
    Ok(())
}

#[test]
fn verification_accepts_only_announced_and_permitted_deletions() -> io::Result<()> {
    let Fixture(log) = &Fixture::new("expiry")?;
    fill(log, 1)?;
    let old_head = log.head()?;
    fill(log, 2)?;
    assert_eq!(log.plan_expiry(RETENTION, Timestamp::now())?, None);
    let later = Timestamp::now() + SignedDuration::from_hours(2);
    let expiry = log.plan_expiry(RETENTION, later)?.expect("old files");
    assert_eq!((expiry.last_sequence, expiry.is_early), (20, false));
    log.expire(expiry)?;
    assert_eq!(fault(log, &[], Some(20)), None);
    assert_eq!(fault(log, &[], Some(10)), Some((11, Problem::MissingFile)));
    assert_eq!(fault(log, &[&old_head], None), Some((10, Problem::Expired)));
    fs::remove_file(&log.files()?[0].path)?;
    assert_eq!(fault(log, &[], None), Some((21, Problem::MissingFile)));
    Ok(())
}

#[test]
fn a_full_log_counts_what_it_loses_and_reports_it_once() -> io::Result<()> {
    let Fixture(log) = &Fixture::new("full")?;
    assert_eq!(
        fill(log, 20).map_err(|error| error.kind()),
        Err(ErrorKind::QuotaExceeded)
    );
    log.count_lost(10)?;
    let expiry = log.plan_expiry(RETENTION, Timestamp::now())?.expect("too many files");
    assert!(expiry.is_early);
    log.expire(expiry)?;
    log.append(&[login("a")])?;
    assert!(log.bytes()? <= RETENTION.bytes_max);
    let losses = entries(log)?.into_iter().filter(|entry| entry.action == "lose");
    assert_eq!(Vec::from_iter(losses.map(|entry| entry.count)), [Some(10)]);
    assert_eq!((fault(log, &[], None), log.state()?.lost_count), (None, 10));
    Ok(())
}

#[test]
fn a_flood_of_refusals_is_counted_in_a_few_entries() {
    let now = Instant::now();
    let mut throttle = Throttle::new(now);
    let mut flood = |at| {
        (0..5000)
            .filter(|client| throttle.admit(&login("a").client(client), at))
            .count() as u64
    };
    let burst = u64::from(REFUSALS_BURST_MAX);
    assert_eq!((flood(now), flood(now + Duration::from_secs(3))), (burst, 3));
    let summaries = throttle.summarize();
    assert_eq!(summaries.len(), 9);
    assert_eq!(
        summaries.iter().filter_map(|entry| entry.count).sum::<u64>(),
        10_000 - burst - 3
    );
    assert!(throttle.summarize().is_empty());
}
