//! A region with three hosts survives the loss of one in either role.

use anyhow::Result;
use harness::hosts::{self, Ledger};
use harness::regions::Regions;

const COMMITS_COUNT: usize = 30;

#[test]
#[ignore = "takes minutes"]
fn a_region_loses_the_receivers_host_takes_over_and_loses_the_writers_host() -> Result<()> {
    hosts::isolated(|network| {
        let (_regions, [us, eu]) = Regions::start(network, &[], &[])?;
        eu.grow_to_three_hosts()?;
        let ledger = Ledger::start(&us, 2)?;
        ledger.wait_for_more(COMMITS_COUNT)?;

        let receiver = eu.writer_host()?;
        receiver.kill()?;
        ledger.wait_for_more(COMMITS_COUNT)?;
        eu.wait_until_caught_up(&us)?;
        assert_ne!(eu.report()?.host, receiver.name()?);
        // The only reader is on another host, and stays a reader.
        us.sql("CREATE TABLE later AS SELECT 1 n")?;
        eu.wait_until_equal(&us, "later")?;
        assert_eq!(ledger.last_error(), None);
        receiver.reboot()?;
        eu.wait_until_redundant()?;
        eu.wait_until_caught_up(&us)?;

        us.borealis(&["global", "switchover", "eu"])?;
        ledger.wait_for_more(COMMITS_COUNT)?;
        eu.wait_until_redundant()?;
        eu.writer_host()?.destroy()?;
        ledger.wait_for_more(COMMITS_COUNT)?;
        us.wait_until_caught_up(&eu)?;

        // The region can still hand over, and receive, with two hosts.
        us.borealis(&["global", "switchover", "us"])?;
        ledger.wait_for_more(COMMITS_COUNT)?;
        ledger.settle(&us)?;
        eu.borealis(&["reader", "add"])?;
        eu.wait_until_equal(&us, "ledger.entry")
    })
}
