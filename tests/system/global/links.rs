//! The links of `harness::regions` have the faults that the other tests rely on.

use std::time::{Duration, Instant};

use anyhow::Result;
use harness::hosts;
use harness::regions::{ROUND_TRIP, Regions};

const FILE_BYTES: u64 = 200_000;

#[test]
fn packets_between_regions_are_delayed_counted_limited_and_cut() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu, ap]) = Regions::boot(network)?;
        let (server, neighbour) = (us.host(), us.add_host("b")?);
        server.shell(&format!(
            "cd /run; head -c {FILE_BYTES} /dev/zero >file; python3 -m http.server 80 >/dev/null 2>&1 &"
        ))?;
        let fetch = |host: &hosts::Host| {
            let (began, address) = (Instant::now(), server.address());
            host.shell(&format!(
                "curl -sSf --noproxy '*' --connect-timeout 1 -o /dev/null http://{address}/file"
            ))
            .map(|_| began.elapsed())
        };
        let reaches = |host: &hosts::Host| network.wait_for("the file", || fetch(host).map(|_| true));
        reaches(&neighbour)?;
        assert_eq!(regions.carried_bytes(&us, &eu)?, 0);

        for (from, to) in [(&us, &eu), (&eu, &us)] {
            regions.block(from, to)?;
            assert!(fetch(&eu.host()).is_err());
            reaches(&ap.host())?;
            regions.heal()?;
        }
        network.wait_for("a delayed transfer", || Ok(2 * ROUND_TRIP <= fetch(&eu.host())?))?;
        assert!(FILE_BYTES < regions.carried_bytes(&us, &eu)?);
        regions.limit(&us, &eu, FILE_BYTES)?;
        network.wait_for("a slow transfer", || Ok(Duration::from_secs(1) <= fetch(&eu.host())?))
    })
}
