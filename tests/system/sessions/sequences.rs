//! No orderly end of a writer repeats a sequence value.

use anyhow::Result;
use harness::Cluster;
use harness::wire::Wire;

use crate::pooling::shared_backends::value;

#[test]
fn no_value_comes_again_whose_wal_record_another_transaction_has_left_unflushed() -> Result<()> {
    let cluster = Cluster::up("sequences", &["shared_buffers=16MB"])?;
    let (mut taker, mut logger) = (Wire::open(cluster.url())?, Wire::open(cluster.url())?);
    let ends: [&[&[&str]]; 4] = [
        &[&["failover"]],
        &[&["stop", "writer"], &["start", "writer"]],
        &[&["restart"]],
        // The first writer is the reader by now, and without it a new instance takes over.
        &[&["stop", "instance-1"], &["failover"]],
    ];
    for (round, orders) in ends.into_iter().enumerate() {
        let next = format!("SELECT nextval('s{round}')");
        taker.sql(&format!("CREATE SEQUENCE s{round}"))?;
        // This call logs the next 32 values, and nothing flushes its record.
        logger.sql(&format!("BEGIN; {next}"))?;
        assert_eq!(value(&mut taker, &next)?, "2");
        orders.iter().try_for_each(|order| cluster.borealis(order).map(drop))?;
        assert!(2 < value(&mut taker, &next)?.parse::<u32>()?, "after {orders:?}");
        logger.sql("ROLLBACK")?;
    }
    Ok(())
}

#[test]
fn no_value_comes_again_that_a_transaction_took_while_it_outlasted_a_planned_failover() -> Result<()> {
    let cluster = Cluster::up("late-sequences", &["shared_buffers=16MB"])?;
    cluster.sql("CREATE SEQUENCE s")?;
    let (mut wire, mut last) = (Wire::open(cluster.url())?, 0_u64);
    wire.sql("BEGIN")?;
    std::thread::scope(|scope| {
        let failover = scope.spawn(|| cluster.borealis(&["failover"]));
        while !failover.is_finished()
            && let Some(row) = wire.sql("SELECT nextval('s')")?.strip_prefix("T, D ")
        {
            last = row.split(',').next().unwrap_or_default().parse()?;
        }
        failover.join().expect("it does not panic")
    })?;
    wire.sql("ROLLBACK")?;
    assert!((1..value(&mut wire, "SELECT nextval('s')")?.parse()?).contains(&last));
    Ok(())
}
