//! A client whose server ends amid its request or transaction is told the truth, and may go on.

use anyhow::Result;
use harness::wire::{Wire, encrypted, execute, message, parse, query, sync};
use harness::{Cluster, SOON, signal};

const ROWS: &str = "SELECT coalesce(string_agg(n::text, ' ' ORDER BY n), 'none') FROM t";
const GOES_ON: &str = "T, D 1, C SELECT 1, Z I";

fn with_table(name: &str) -> Result<Cluster> {
    let cluster = Cluster::up_without_reader(name, &["shared_buffers=16MB", "max_prepared_transactions=2"])?;
    cluster.sql("CREATE TABLE t (n int)")?;
    Ok(cluster)
}

fn wait_until_waiting(cluster: &Cluster, event: &str, count: usize) -> Result<()> {
    let question =
        format!("SELECT count(*) FROM pg_stat_activity WHERE wait_event = '{event}' AND application_name = 'wire'");
    let are_waiting = |cluster: &Cluster| Ok(cluster.sql(&question)? == count.to_string());
    cluster.wait_for(event, SOON, are_waiting).map(drop)
}

#[test]
fn nothing_of_a_lost_transaction_can_be_committed() -> Result<()> {
    let cluster = with_table("lost-blocks")?;
    let extended = |text| [parse("", text), execute(""), sync()].concat();
    let cases = [
        ("", vec![(query("COMMIT"), "E 40001, Z I")]),
        ("", vec![(extended("END"), "1, 2, E 40001, Z I")]),
        ("", vec![(query("PREPARE TRANSACTION 'p'"), "E 40001, Z I")]),
        (
            "",
            vec![(query("ROLLBACK; SELECT 2"), "C ROLLBACK, T, D 2, C SELECT 1, Z I")],
        ),
        (
            "",
            vec![
                (query("INSERT INTO t VALUES (2)"), "E 40001, Z E"),
                (extended("INSERT INTO t VALUES (3)"), "E 40001, Z E"),
                (query("COMMIT"), "E 40001, Z I"),
            ],
        ),
        (
            "CREATE TEMP TABLE young (); SET TIME ZONE 'Asia/Tokyo'",
            vec![
                (query("TABLE young"), "S TimeZone=UTC, E 40001, Z E"),
                (query("ROLLBACK"), "C ROLLBACK, Z I"),
            ],
        ),
        (
            "SAVEPOINT s; SELECT 1 / 0",
            vec![
                (query("ROLLBACK TO s"), "E 40001, Z E"),
                (extended("ABORT"), "1, 2, C ROLLBACK, Z I"),
            ],
        ),
        (
            "",
            vec![(query("COMMIT AND CHAIN; INSERT INTO t VALUES (4)"), "E 40001, Z I")],
        ),
    ];
    let mut wires = Vec::new();
    for (more, _) in &cases {
        let mut wire = Wire::open(cluster.url())?;
        wire.sql("SET TIME ZONE 'UTC'")?;
        wire.sql(&format!("BEGIN; INSERT INTO t VALUES (1); {more}"))?;
        wires.push(wire);
    }
    cluster.kill_writer()?;
    for ((_, steps), mut wire) in cases.into_iter().zip(wires) {
        for (request, answer) in steps {
            wire.send(&request)?;
            assert_eq!(wire.answer()?, answer);
        }
        assert_eq!(wire.sql("SELECT 1")?, GOES_ON);
    }
    assert_eq!(cluster.sql(ROWS)?, "none");
    Ok(())
}

#[test]
fn a_request_that_is_cut_off_gets_an_error_between_whole_messages() -> Result<()> {
    let cluster = with_table("lost-requests")?;
    cut_off(&cluster, cluster.url())?;
    cluster.script("TRUNCATE t;")?;
    cluster.kill_writer()?;
    cut_off(&cluster, &encrypted(cluster.url(), cluster.directory()))
}

fn cut_off(cluster: &Cluster, url: &str) -> Result<()> {
    const SLEEP: &str = "SELECT pg_sleep(600)";
    let begun = |requests: &[Vec<u8>]| {
        let mut wire = Wire::open(url)?;
        wire.send(&requests.concat())?;
        anyhow::Ok(wire)
    };
    let insert = |n: u32| query(&format!("INSERT INTO t VALUES ({n})"));
    let mut simple = begun(&[query(SLEEP)])?;
    let mut in_block = begun(&[query(&format!("BEGIN; {SLEEP}")), insert(1), query("COMMIT"), insert(2)])?;
    let mut without_sync = begun(&[
        parse("", SLEEP),
        execute(""),
        parse("", "INSERT INTO t VALUES (3)"),
        execute(""),
    ])?;
    let mut after_commit = begun(&[query(&format!("BEGIN; INSERT INTO t VALUES (4); COMMIT; {SLEEP}"))])?;
    let (half, row) = (insert(5), message(b'd', b"6\n"));
    let mut halfway = begun(&[half[..9].to_vec()])?;
    let mut copying_in = begun(&[query("COPY t FROM STDIN"), row.clone(), row[..6].to_vec()])?;
    assert_eq!(copying_in.hear()?, "G");
    // More than the sockets take: the backend is amid a write.
    let mut copying_out = begun(&[query(
        "COPY (SELECT repeat('x', 999) FROM generate_series(1, 100000)) TO STDOUT",
    )])?;
    wait_until_waiting(cluster, "PgSleep", 4)?;
    wait_until_waiting(cluster, "ClientWrite", 1)?;
    cluster.kill_writer()?;

    assert_eq!(simple.answer()?, "E 40001, Z I");
    for answer in ["E 40001, Z E", "E 40001, Z E", "E 40001, Z I", "C INSERT 0 1, Z I"] {
        assert_eq!(in_block.answer()?, answer);
    }
    assert_eq!(without_sync.hear()?, "E 40001");
    assert_eq!(without_sync.ask(&[execute("")])?, "Z I");
    assert_eq!(after_commit.answer()?, "E 40003, Z I");
    halfway.send(&half[9..])?;
    assert_eq!(halfway.answer()?, "C INSERT 0 1, Z I");
    copying_in.send(&[&row[6..], &row, &message(b'c', b"")].concat())?;
    assert_eq!(copying_in.answer()?, "E 40001, Z I");
    assert_eq!(copying_out.answer()?.replace("d, ", ""), "H, E 40001, Z I");
    for mut wire in [
        simple,
        in_block,
        without_sync,
        after_commit,
        halfway,
        copying_in,
        copying_out,
    ] {
        assert_eq!(wire.sql("SELECT 1")?, GOES_ON);
    }
    assert_eq!(cluster.sql(ROWS)?, "2 4 5");
    Ok(())
}

#[test]
fn a_client_hears_whether_its_commit_came_through() -> Result<()> {
    let cluster = with_table("lost-commits")?;
    let extended = |text: &str| [parse("", text), execute(""), sync()].concat();
    for has_come_through in [false, true] {
        let in_block = "BEGIN; INSERT INTO t VALUES (1)";
        let cases = [
            (in_block, query("COMMIT;"), "C COMMIT, Z I"),
            (in_block, extended("COMMIT"), "1, 2, C COMMIT, Z I"),
            (
                "",
                query("INSERT INTO t VALUES (2), (2) RETURNING n"),
                "T, D 2, D 2, C INSERT 0 2, Z I",
            ),
            (
                "",
                extended("INSERT INTO t VALUES (3) RETURNING n"),
                "1, 2, D 3, C INSERT 0 1, Z I",
            ),
            ("", query("CREATE TABLE made AS SELECT 1"), "C SELECT 1, Z I"),
            (in_block, query("COMMIT; SELECT 1"), "E 40003, Z I"),
        ];
        let mut wires = Vec::new();
        cluster.set_failure_timeout(None)?;
        let held = cluster.hold_wal()?;
        for (before, request, _) in &cases {
            let mut wire = Wire::open(cluster.url())?;
            wire.sql(before)?;
            wire.send(request)?;
            wires.push(wire);
        }
        wait_until_waiting(&cluster, "SyncRep", cases.len())?;
        if has_come_through {
            wires
                .iter()
                .try_for_each(|wire| signal("-STOP", &wire.first_pid().to_string()))?;
            held.release()?;
            cluster.sql("INSERT INTO t VALUES (0)")?;
            cluster.kill_writer()?;
        } else {
            // The next writer gives the ids of these transactions to others, which commit.
            cluster.borealis(&["pause", "proxy"])?;
            let (direct, epoch) = (cluster.endpoint("instances/instance-1")?, cluster.epoch()?);
            cluster.borealis(&["kill", "writer"])?;
            cluster.wait_for("the next writer", SOON, |cluster| {
                Ok(epoch < cluster.epoch()? && Wire::open(&direct).is_ok())
            })?;
            Wire::open(&direct)?
                .sql("DO $$ BEGIN FOR i IN 1..20 LOOP PERFORM txid_current(); COMMIT; END LOOP; END $$")?;
            cluster.borealis(&["start", "proxy"])?;
        }
        for ((_, _, answer), mut wire) in cases.into_iter().zip(wires) {
            assert_eq!(wire.answer()?, if has_come_through { answer } else { "E 40001, Z I" });
            assert_eq!(wire.sql("SELECT 1")?, GOES_ON);
        }
        assert_eq!(
            cluster.sql(ROWS)?,
            if has_come_through { "0 1 1 1 2 2 3" } else { "none" }
        );
    }
    Ok(())
}

#[test]
fn a_query_that_waits_for_a_page_is_lost_with_its_instance_process_like_any_other() -> Result<()> {
    let cluster = with_table("lost-reads")?;
    let storage = |verb| (1..=6).try_for_each(|node| cluster.borealis(&[verb, &format!("storage-{node}")]).map(drop));
    cluster.script("INSERT INTO t SELECT generate_series(1, 5000); VACUUM t;")?;
    for order in [&["kill", "instance-1"], &["kill", "writer"]] {
        let mut wires = (0..8).map(|_| Wire::open(cluster.url())).collect::<Result<Vec<_>>>()?;
        cluster.sql("SELECT borealis_evict_all()")?;
        storage("pause")?;
        for wire in &mut wires {
            wire.send(&query("SELECT count(*) FROM t"))?;
        }
        cluster.borealis(order)?;
        storage("start")?;
        for mut wire in wires {
            // One that its backend had not read yet is the next server's.
            let answer = wire.answer()?;
            assert!(
                matches!(&*answer, "E 40001, Z I" | "T, D 5000, C SELECT 1, Z I"),
                "{order:?}: {answer}"
            );
        }
    }
    Ok(())
}
