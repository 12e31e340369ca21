//! Lets a region fall further behind than the primary's journals reach.

use anyhow::Result;
use harness::hosts::Network;
use harness::regions::{Region, Regions};
use serde_json::Value;

/// As [`Regions::start`], but the primary keeps only a few megabytes of log for a region that is behind.
pub fn start_with_small_journals(network: &Network, up: &[&str], join: &[&str]) -> Result<(Regions, [Region; 2])> {
    let (regions, [us, eu]) = Regions::boot(network)?;
    us.host().up(up)?;
    us.borealis(&["down"])?;
    for file in us.host().directory().join("config").read_dir()? {
        let file = file?;
        let change: fn(&mut Value) = match file
            .file_name()
            .to_string_lossy()
            .strip_suffix(".json")
            .and_then(|name| name.split('-').next())
        {
            Some("storage") => |config| config["journal_retained_bytes_max"] = (1 << 20).into(),
            Some("instance" | "reader") => |config| config["limits"]["hold_bytes_max"] = (8 << 20).into(),
            _ => continue,
        };
        let mut config = serde_json::from_slice(&std::fs::read(file.path())?)?;
        change(&mut config);
        std::fs::write(file.path(), config.to_string())?;
    }
    us.borealis(&["up"])?;
    eu.join(&us, join)?;
    eu.wait_until_caught_up(&us)?;
    Ok((regions, [us, eu]))
}

/// Writes about 45 MB of log in either engine, and waits until the journals have dropped the beginning of it.
pub fn exceed_journals(primary: &Region) -> Result<()> {
    let journals = || {
        (1..=6).map(|number| {
            primary
                .host()
                .directory()
                .join(format!("storage/storage-{number}/journal"))
        })
    };
    // The load is several times the log that these clusters keep for a reader, so a slow one restarts.
    harness::expect_restart(harness::INSTANCES);
    let mut files = Vec::new();
    for journal in journals() {
        files.extend(journal.read_dir()?.collect::<Result<Vec<_>, _>>()?);
    }
    files.retain(|file| !file.file_name().to_string_lossy().contains("spare"));
    primary.sql("CREATE SCHEMA IF NOT EXISTS bulk; CREATE TABLE IF NOT EXISTS bulk.filler (id int, body text)")?;
    // These rows cannot be compressed, so they take their size in the journals.
    let digests = Vec::from_iter((0..56).map(|part| format!("md5(concat(n, '-{part}'))"))).join(", ");
    let insert = format!(
        "INSERT INTO bulk.filler WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 1000)
         SELECT n, concat({digests}) FROM numbers;"
    );
    primary.sql(&insert.repeat(25))?;
    primary.wait_for("the recycling of the journals", || {
        Ok(files.iter().all(|file| !file.path().exists()))
    })
}

/// The lines with an event in the logs of the first cluster's instances.
pub fn logged(region: &Region, event: &str) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for file in region.host().directory().join("log").read_dir()? {
        let path = file?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            lines.extend(
                std::fs::read_to_string(path)?
                    .lines()
                    .filter(|line| line.contains(event))
                    .map(str::to_owned),
            );
        }
    }
    Ok(lines)
}
