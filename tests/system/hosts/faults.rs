//! The harness's own faults take effect. Otherwise the scenarios that use them would prove nothing.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use harness::hosts::{self, DISK, Host};

/// Nothing listens on the port, so a host that can be reached refuses the connection.
fn answers(from: &Host, to: &Host) -> Result<bool> {
    let script = format!(
        "LC_ALL=C timeout 1 bash -c ': </dev/tcp/{}/9' 2>&1 || true",
        to.address()
    );
    Ok(from.shell(&script)?.contains("refused"))
}

#[test]
fn hosts_are_separate_and_their_faults_take_effect() -> Result<()> {
    hosts::isolated(|network| {
        let (a, b, c) = (
            network.add_host("a")?,
            network.add_host("b")?,
            network.add_ipv6_host("c")?,
        );
        let reaches = |from, to| network.wait_for("an answer", || answers(from, to));
        let shared = network.shared_folder().display();
        a.shell(&format!("touch {DISK}/own {shared}/common"))?;
        b.shell(&format!(
            "test -e {shared}/common; test ! -e {DISK}/own; test ! -e {}",
            a.disk().display()
        ))?;

        network.block(&a, &b)?;
        assert!(!answers(&a, &b)?);
        reaches(&a, &c)?;
        c.cut()?;
        assert!(!answers(&a, &c)?);
        network.heal()?;
        a.lose_packets(1)?;
        reaches(&a, &c)?;

        let delay = Duration::from_millis(300);
        for host in [&b, &c] {
            host.delay(delay)?;
            let started = Instant::now();
            reaches(&a, host)?;
            assert!(delay <= started.elapsed());
        }

        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
        b.set_clock_offset(600)?;
        assert!(now + 600 <= b.shell("setpriv --reuid postgres date +%s")?.trim().parse::<u64>()?);

        a.kill()?;
        assert!(!answers(&b, &a)?);
        a.boot()?;
        reaches(&b, &a)?;
        a.shell(&format!("test -e {DISK}/own"))?;
        a.destroy()?;
        assert!(!a.disk().join("own").exists());
        c.kill()
    })
}
