//! `borealis password rotate`.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use harness::SOON;
use mariadb_tests::{Address, replace_writer, sql, up};

/// The short tier rotates ten times.
#[test]
fn a_hundred_rotations_refuse_no_client_and_previous_passwords_expire() -> Result<()> {
    let mut cluster = up("rotation", &[], &[])?;
    let (address, file) = (
        Address::of(cluster.url())?,
        cluster.directory().join("secrets/password"),
    );
    let stored = || anyhow::Ok(std::fs::read_to_string(&file)?.trim().to_owned());
    let accepts = |password: &str| {
        let password = password.to_owned();
        match (Address {
            password,
            ..address.clone()
        })
        .sql("DO 1")
        {
            Err(error) if format!("{error:#}").contains("Access denied") => Ok(false),
            outcome => outcome.map(|_| true),
        }
    };
    ensure!(!accepts("wrong")?);
    let (mut history, is_done) = (vec![stored()?], AtomicBool::new(false));
    std::thread::scope(|scope| {
        let client = scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                ensure!(accepts(&stored()?)?, "the stored password was refused");
            }
            Ok(())
        });
        let rotated = (0..test_support::scaled(10, 100)).try_for_each(|_| {
            cluster.borealis(&["password", "rotate"])?;
            stored().map(|new| history.insert(0, new))
        });
        is_done.store(true, Ordering::Relaxed);
        client.join().expect("the client does not panic").and(rotated)
    })?;
    cluster.connect()?;
    replace_writer(&cluster, &["kill", "writer"])?;
    for (age, earlier) in history.iter().take(10).enumerate() {
        assert_eq!(accepts(earlier)?, age <= 8, "{age} rotations ago");
    }
    ensure!(!accepts("wrong")? && !accepts("")?);

    sql(&cluster, "SET PASSWORD = PASSWORD('manual')")?;
    ensure!(!accepts(&history[0])? && !accepts(&history[1])?);
    cluster.borealis(&["password", "rotate"])?;
    ensure!(accepts("manual")? && !accepts(&history[1])?);
    cluster.borealis(&["password", "reset", "--keep"])?;
    ensure!(!accepts("manual")?);

    let last = stored()?;
    cluster.borealis(&["password", "rotate", "--grace", "1s"])?;
    cluster.wait_for("the end of the grace period", SOON, |_| Ok(!accepts(&last)?))?;
    ensure!(accepts(&stored()?)?);
    Ok(())
}
