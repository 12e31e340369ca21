//! Readers at their limits: the most there can be, fed wrongly, far behind, asleep, and without storage. `make test-long` runs the slow ones.

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use bytes::BytesMut;
use harness::{Ledger, SOON, Session};
use serde_json::Value;
use units::Lsn;
use wire_format::feed::{FEED_VERSION, FeedEvent, FeedRequest};
use wire_format::frame::{FRAME_BYTES_MAX, decode_fed, encode_fed, take_frame};

use crate::readers::replicas::{refused, with_readers};

const SUM: &str = "SELECT sum(n) FROM t";
const TABLE: &str = "CREATE TABLE t AS SELECT 1 n, repeat('x', 500) FROM generate_series(1, 5000)";

#[test]
fn fifteen_readers_see_all_writes_in_one_order_and_a_sixteenth_is_refused() -> Result<()> {
    let cluster = with_readers("fifteen", &["shared_buffers=2MB"], &["15"])?;
    refused(&cluster, &["reader", "add"], "cannot have more")?;
    cluster.sql("CREATE TABLE a AS SELECT 0 n; CREATE TABLE b AS TABLE a")?;
    let readers = cluster.readers()?.into_iter().map(|name| cluster.caught_up(&name));
    let readers = readers.collect::<Result<Vec<_>>>()?;
    assert_eq!(readers.len(), 15);
    let (url, mut seen, began) = (cluster.url(), Vec::new(), Instant::now());
    // The writers pause halfway, since readers may lag behind all of the writing.
    for (first, last) in [(1, 75), (76, 150)] {
        std::thread::scope(|scope| {
            let writing = ["a", "b"].map(|table| {
                let steps = format!("FOR i IN {first}..{last} LOOP UPDATE {table} SET n = i; COMMIT; END LOOP");
                scope.spawn(move || Session::open(url)?.sql(&format!("DO $$ BEGIN {steps}; END $$")))
            });
            for reader in readers.iter().cycle() {
                if seen.ends_with(&[(last, last); 15]) || SOON < began.elapsed() {
                    break;
                }
                let both: u32 = reader.sql("SELECT 1000 * a.n + b.n FROM a, b")?.parse()?;
                seen.push((both / 1000, both % 1000));
            }
            writing
                .into_iter()
                .try_for_each(|one| one.join().expect("it does not panic").map(drop))
        })?;
        ensure!(seen.ends_with(&[(last, last); 15]), "{:?}", seen.last());
    }
    seen.sort_unstable();
    seen.dedup();
    ensure!(1 < seen.len() && seen.is_sorted_by_key(|(_, b)| b), "{seen:?}");
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn a_reader_waits_for_storage_that_is_away_for_two_minutes() -> Result<()> {
    let cluster = with_readers("storage-away", &["shared_buffers=1MB"], &["1"])?;
    let zones = |verb| {
        ["a", "b", "c"]
            .iter()
            .try_for_each(|zone| cluster.borealis(&["az", verb, zone]).map(drop))
    };
    cluster.script(&format!("{TABLE}; VACUUM t;"))?;
    let session = cluster.caught_up("reader-1")?;
    session.sql(&format!(
        "{SUM}; SELECT pg_wal_replay_resume(); SELECT pg_wal_replay_pause()"
    ))?;
    cluster.sql("UPDATE t SET n = 2")?;
    zones("fail")?;
    // Replay needs pages now.
    session.sql("SELECT pg_wal_replay_resume()")?;
    std::thread::sleep(Duration::from_secs(125));
    zones("restore")?;
    cluster.caught_up("reader-1")?;
    assert_eq!(session.sql(SUM)?, "10000");
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn a_candidate_a_minute_behind_takes_over_and_a_reader_sleeps_through_that_beyond_its_lease() -> Result<()> {
    let cluster = with_readers("behind", &["shared_buffers=1MB"], &["2"])?;
    cluster.sql(TABLE)?;
    cluster.caught_up("reader-2")?;
    cluster.sql("SELECT aurora_inject_replica_failure(100, 600, 'reader-1')")?;
    let ledger = Ledger::start(&cluster, 1)?;
    std::thread::sleep(Duration::from_secs(60));
    cluster.borealis(&["pause", "reader-2"])?;
    cluster.kill_writer()?;
    cluster.script("UPDATE t SET n = 2; VACUUM t;")?;
    let writer = cluster.writer()?;
    cluster.log_with(writer["name"].as_str().unwrap_or_default(), "feed.lapse")?;
    ledger.wait_for_more(2000, SOON)?;
    cluster.borealis(&["start", "reader-2"])?;
    cluster.log_with("reader-2", "its hold has lapsed")?;
    assert_eq!(cluster.caught_up("reader-2")?.sql(SUM)?, "10000");
    ledger.settle(&cluster).map(drop)
}

/// What a real feed begins with.
fn descriptor_from(mut feed: UnixStream) -> Result<Value> {
    feed.write_all(&encode_fed(&FeedRequest::Hello {
        version: FEED_VERSION,
        name: "test".to_owned(),
        hold: None,
    }))?;
    let (mut heard, mut byte) = (BytesMut::new(), [0]);
    loop {
        feed.read_exact(&mut byte)?;
        heard.extend(byte);
        match take_frame(&mut heard, FRAME_BYTES_MAX)?.map(decode_fed).transpose()? {
            Some(FeedEvent::Descriptor(text)) => return Ok(serde_json::from_str(&text)?),
            Some(other) => bail!("{other:?}"),
            None => {}
        }
    }
}

#[test]
fn a_reader_refuses_the_feed_of_another_volume_or_history_and_goes_on() -> Result<()> {
    let cluster = with_readers("false-feed", &["shared_buffers=16MB"], &["1"])?;
    cluster.sql(TABLE)?;
    let (session, socket) = (
        cluster.caught_up("reader-1")?,
        cluster.directory().join("run/instance-1.feed"),
    );
    let real = descriptor_from(UnixStream::connect(&socket)?)?;
    let last_timeline = real["timelines"].as_array().expect("a descriptor has them").len() - 1;
    let with = |field: &str, value: Value| {
        let mut descriptor = real.clone();
        *descriptor.pointer_mut(field).expect("a descriptor has it") = value;
        encode_fed(&FeedEvent::Descriptor(descriptor.to_string())).to_vec()
    };
    let progress = encode_fed(&FeedEvent::Progress {
        durable: Lsn::MAX,
        floor: Lsn::MAX,
    });
    cluster.borealis(&["stop", "writer"])?;
    std::fs::remove_file(&socket)?;
    let listener = UnixListener::bind(&socket)?;
    std::fs::set_permissions(&socket, PermissionsExt::from_mode(0o666))?;
    for (said, reason) in [
        (with("/volume", "f".repeat(32).into()), "it writes the volume"),
        (
            with(&format!("/timelines/{last_timeline}/epoch"), 9.into()),
            "its history does not go on",
        ),
        (progress.to_vec(), "begins with the volume's descriptor"),
        (vec![0x7F; 12], "length"),
    ] {
        cluster.wait_for(reason, SOON, |cluster| {
            let (mut feed, _) = listener.accept()?;
            feed.write_all(&[&said[..], &progress].concat())?;
            feed.read_to_end(&mut Vec::new())?;
            Ok(cluster
                .log("reader-1")?
                .lines()
                .any(|line| line.contains("feed.end") && line.contains(reason)))
        })?;
    }
    drop(listener);
    cluster.borealis(&["start", "writer"])?;
    cluster.sql("UPDATE t SET n = 2")?;
    cluster.caught_up("reader-1")?;
    assert_eq!(session.sql(SUM)?, "10000");
    Ok(())
}
