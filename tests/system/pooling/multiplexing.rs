//! Clients that are lent to one backend together: none waits for another's long statement, and none meets what was meant for another.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use anyhow::{Context, Result, bail, ensure};
use harness::exposition::scrape;
use harness::wire::{Wire, encrypted, execute, message, parse, query};
use harness::{Cluster, SOON};
use serde_json::json;

use crate::pooling::shared_backends::value;
use crate::sessions::kept_clients::{ONE, proxy_says};

const CROWD_COUNT: usize = 12;

/// Clients that keep asking, each on a thread of its own.
struct Crowd<'a> {
    cluster: &'a Cluster,
    answers_counts: [AtomicU64; CROWD_COUNT],
}

impl Crowd<'_> {
    /// Has each of these clients `ask` with its number and its count of answers, until `meanwhile` is done.
    fn of(
        cluster: &Cluster,
        wires: &mut [Wire],
        ask: impl Fn(&mut Wire, usize, u64) -> Result<()> + Sync,
        meanwhile: impl FnOnce(&Crowd<'_>) -> Result<()>,
    ) -> Result<()> {
        let (answers_counts, is_over) = (Default::default(), AtomicBool::new(false));
        let crowd = Crowd {
            cluster,
            answers_counts,
        };
        let keep_asking = |number: usize, wire: &mut Wire, count: &AtomicU64| {
            while !is_over.load(Relaxed) {
                ask(wire, number, count.load(Relaxed))?;
                count.fetch_add(1, Relaxed);
            }
            anyhow::Ok(())
        };
        std::thread::scope(|scope| {
            let clients = wires.iter_mut().zip(&crowd.answers_counts).enumerate();
            let start = |(number, (wire, count))| scope.spawn(move || keep_asking(number, wire, count));
            let asking: Vec<_> = clients.map(start).collect();
            let done = meanwhile(&crowd);
            is_over.store(true, Relaxed);
            // A client's error is the reason for any other.
            (asking
                .into_iter()
                .try_for_each(|one| one.join().expect("it does not panic")))
            .and(done)
        })
    }

    /// Returns when each has had some more answers.
    fn goes_on(&self) -> Result<()> {
        let counts = || self.answers_counts.iter().map(|count| count.load(Relaxed));
        let before: Vec<u64> = counts().collect();
        let has_more = |_: &Cluster| Ok(counts().zip(&before).all(|(now, before)| before + 20 < now));
        self.cluster.wait_for("answers for all", SOON, has_more).map(drop)
    }

    /// Returns when all of it and this client are guests.
    fn takes_in(&self, wire: &mut Wire) -> Result<()> {
        let status = self.cluster.status()?;
        let address = status["proxy"]["metrics"].as_str().context("its address")?;
        let began = std::time::Instant::now();
        while scrape(address)?.total("proxy_connections_guests") <= CROWD_COUNT as f64 {
            ensure!(began.elapsed() < SOON, "there are no parties");
            assert_eq!(wire.sql("SELECT 1")?, ONE);
        }
        Ok(())
    }
}

fn open_crowd(url: impl Fn(usize) -> String) -> Result<Vec<Wire>> {
    (0..CROWD_COUNT).map(|number| Wire::open(&url(number))).collect()
}

#[test]
fn no_guest_waits_for_a_long_turn_and_a_cancel_request_meets_only_its_own_statement() -> Result<()> {
    let cluster = Cluster::up("parties", &["shared_buffers=16MB"])?;
    cluster.sql("CREATE TABLE locked ()")?;
    cluster.configure_proxy(json!({ "backends_max": 2 }))?;
    let mut locking = Wire::open(&cluster.endpoint("instances/instance-1")?)?;
    locking.sql("BEGIN; LOCK locked")?;
    let (mut wires, mut slow) = (open_crowd(|_| cluster.url().to_owned())?, Wire::open(cluster.url())?);
    let ask = |wire: &mut Wire, number, count| {
        let own = format!("{number} {count}");
        let answer = value(wire, &format!("SELECT '{own}' FROM pg_sleep(0.0001)"))?;
        ensure!(answer == own, "{answer}, not {own}");
        Ok(())
    };
    Crowd::of(&cluster, &mut wires, ask, |crowd| {
        for statement in [
            "SELECT pg_sleep(600)",
            "SELECT count(*) FROM (SELECT generate_series(1, 1e12)) numbers",
            "TABLE locked",
        ] {
            crowd.takes_in(&mut slow)?;
            slow.send(&query(statement))?;
            let running =
                format!("SELECT count(*) FROM pg_stat_activity WHERE query = '{statement}' AND state = 'active'");
            let is_running =
                |cluster: &Cluster| Ok(cluster.sql_at(&cluster.endpoint("instances/instance-1")?, &running)? == "1");
            cluster.wait_for("the long statement", SOON, is_running)?;
            crowd.goes_on()?;
            slow.cancel()?;
            let answer = slow.answer()?;
            ensure!(answer.ends_with("E 57014, Z I"), "{statement}: {answer}");
        }
        for (holds, lets_go) in [
            ("BEGIN", "END"),
            ("BEGIN; SELECT 1 / 0", "END"),
            ("LISTEN news", "UNLISTEN news"),
        ] {
            crowd.takes_in(&mut slow)?;
            slow.sql(holds)?;
            crowd.goes_on()?;
            slow.sql(lets_go)?;
        }
        crowd.takes_in(&mut slow)?;
        let whole = query("SELECT 1");
        for piece in whole.chunks(4) {
            slow.send(piece)?;
            crowd.goes_on()?;
        }
        assert_eq!(slow.answer()?, ONE);

        // Its backend is amid the statements of others nearly all the time.
        for _ in 0..20 {
            crowd.takes_in(&mut slow)?;
            slow.cancel()?;
        }
        // Others of the same role and database get in, and those of another.
        cluster.sql("CREATE DATABASE other")?;
        crowd.takes_in(&mut slow)?;
        let mut other = Wire::open(&format!(
            "{}/other",
            cluster.url().rsplit_once('/').context("a path")?.0
        ))?;
        assert_eq!(value(&mut other, "SELECT current_database()")?, "other");
        crowd.goes_on()
    })
}

#[test]
fn guests_come_and_go_and_are_told_the_truth_about_their_commits_when_the_writer_dies() -> Result<()> {
    let cluster = Cluster::up("parties-killed", &["shared_buffers=16MB", "ssl=on"])?;
    cluster.sql("CREATE TABLE entries (client int, count bigint, id serial)")?;
    cluster.configure_proxy(json!({ "backends_max": 4 }))?;
    let plain = cluster.url();
    let mut wires = open_crowd(|number| match number % 2 {
        0 => plain.to_owned(),
        _ => encrypted(plain, cluster.directory()),
    })?;
    for (number, wire) in wires.iter_mut().enumerate() {
        wire.sql(&format!("SET app.client = {number}"))?;
        let insert =
            "INSERT INTO entries VALUES (current_setting('app.client')::int, current_setting('app.count')::bigint)";
        wire.ask(&[parse("insert", insert)])?;
    }
    let ask = |wire: &mut Wire, number, count| loop {
        let set = parse("", &format!("SELECT set_config('app.count', '{count}', true)"));
        let answer = wire.ask(&[set, execute(""), execute("insert")])?;
        match answer.as_str() {
            answer if answer.ends_with("C INSERT 0 1, Z I") => return Ok(()),
            answer if answer.ends_with("E 40001, Z I") => {}
            _ => bail!("client {number}: {answer}"),
        }
    };
    Crowd::of(&cluster, &mut wires, ask, |crowd| {
        for _ in 0..3 {
            for goodbye in [&message(b'X', b"")[..], b""] {
                let mut passing = Wire::open(plain)?;
                crowd.takes_in(&mut passing)?;
                passing.send(goodbye)?;
            }
            proxy_says(&cluster, "proxy_connections_open", CROWD_COUNT as f64)?;
            let mut idle = Wire::open(plain)?;
            idle.sql("SET app.client = 99")?;
            crowd.takes_in(&mut idle)?;
            cluster.kill_writer()?;
            assert_eq!(value(&mut idle, "SELECT current_setting('app.client')")?, "99");
            crowd.goes_on()?;
        }
        Ok(())
    })?;
    // Each client has repeated just what was called lost.
    let whole = "SELECT count(*) FROM (SELECT FROM entries GROUP BY client
        HAVING count(*) = count(DISTINCT count) AND count(*) = max(count) + 1) clients";
    assert_eq!(cluster.sql(whole)?, CROWD_COUNT.to_string());
    Ok(())
}

#[test]
fn the_guest_at_hand_outlives_the_proxy_and_the_slates_of_the_others_give_their_memory_back() -> Result<()> {
    let cluster = Cluster::up("parties-proxy", &["shared_buffers=16MB"])?;
    cluster.configure_proxy(json!({ "backends_max": 1 }))?;
    let (mut wires, mut last) = (open_crowd(|_| cluster.url().to_owned())?, Wire::open(cluster.url())?);
    let ask = |wire: &mut Wire, _, _| wire.sql("SELECT 1").map(drop);
    last.sql("SET app.client = 'last'")?;
    Crowd::of(&cluster, &mut wires, ask, |crowd| crowd.takes_in(&mut last))?;
    let pid = value(&mut last, "SELECT pg_backend_pid()")?;
    last.sql("BEGIN")?;
    proxy_says(&cluster, "proxy_connections_kept", CROWD_COUNT as f64)?;
    let files = std::fs::read_dir(format!("/proc/{pid}/fd"))?.collect::<Result<Vec<_>, _>>()?;
    let is_slates =
        |path: &_| std::fs::read_link(path).is_ok_and(|name| name.to_string_lossy().contains("borealis-slate"));
    let slates = files
        .iter()
        .map(|file| file.path())
        .find(is_slates)
        .context("its slates")?;
    let kibibytes = std::os::unix::fs::MetadataExt::blocks(&std::fs::metadata(slates)?) / 2;
    ensure!(kibibytes <= 32, "{kibibytes} KiB for one client");

    cluster.borealis(&["kill", "proxy"])?;
    for wire in &mut wires {
        assert_eq!(wire.answer()?, "closed", "no backend keeps its socket");
    }
    assert_eq!(last.sql("END")?, "C COMMIT, Z I");
    proxy_says(&cluster, "proxy_connections_open", 1.0)?;
    cluster.kill_writer()?;
    assert_eq!(value(&mut last, "SELECT current_setting('app.client')")?, "last");
    Ok(())
}
