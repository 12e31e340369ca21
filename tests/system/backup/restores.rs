//! A restored cluster that answers before its data is back.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON, Session};
use serde_json::{Value, json};

use crate::backup::backups::{Shelf, change, check, files, refused, with_table};

/// Stands in the middle of a table whose pages fill several pieces on either side.
const MARK: &str = "Qx7-Zk2_Wp9+Hm4=Tb6~Vc1!";
const CHECKSUM: &str = "SELECT count(*), sum(hashtextextended(far::text, 0)::numeric) FROM far";

/// The files by which storage nodes reach the stores of restores, and give up their leases.
pub fn ways(cluster: &Cluster) -> Result<Vec<PathBuf>> {
    let mut files = files(&cluster.directory().join("secrets"))?;
    let is_way = |name: &str| name.contains("secrets/restore-") || name.contains("secrets/lease-");
    files.retain(|file| is_way(&file.to_string_lossy()));
    Ok(files)
}

/// The object that has the mark, and its bytes with one bit of that flipped.
fn spoiled(folder: &Path) -> Result<(PathBuf, Vec<u8>)> {
    for file in files(folder)? {
        let mut bytes = std::fs::read(&file)?;
        if let Some(at) = bytes.windows(MARK.len()).position(|found| found == MARK.as_bytes()) {
            bytes[at] ^= 1;
            return Ok((file, bytes));
        }
    }
    anyhow::bail!("no object has the mark")
}

fn unfetched(cluster: &Cluster, name: &str) -> Result<Value> {
    let status: Value = serde_json::from_str(&cluster.borealis(&["status", "--json", "--cluster", name])?)?;
    Ok(status["unfetched"].clone())
}

fn wait_for_error(cluster: &Cluster, words: &str) -> Result<()> {
    let is_told = |cluster: &Cluster| {
        let unfetched = unfetched(cluster, "early")?;
        // One piece on each of six nodes.
        let is_the_rest = unfetched["bytes"].as_u64() < Some(7 << 20);
        Ok(is_the_rest && unfetched["error"].as_str().is_some_and(|error| error.contains(words)))
    };
    cluster.wait_for(words, SOON, is_told).map(drop)
}

/// A query that needs the piece fails, and says why.
fn check_refusal(cluster: &Cluster, url: &str, store: &str) -> Result<()> {
    let output = cluster.client_output("psql", &["-X", "-v", "VERBOSITY=verbose", "-c", CHECKSUM, url])?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(said.contains("58030") && said.contains(store), "{said}");
    Ok(())
}

/// Makes the table that has the mark, in a layer of its own.
fn add_far(cluster: &mut Cluster) -> Result<String> {
    cluster.borealis(&["down"])?;
    cluster.start()?;
    cluster.sql(&format!(
        "CREATE TABLE far WITH (autovacuum_enabled = off) AS
         SELECT n, CASE n WHEN 50000 THEN '{MARK}' ELSE encode(sha512(n::text::bytea), 'base64') END FROM generate_series(1, 100000) n"
    ))?;
    cluster.sql(CHECKSUM)
}

/// The archive names neither the snapshot nor its generation any more, and sweeps have had their turns.
fn give_up_everything(cluster: &Cluster, url: &str) -> Result<()> {
    cluster.borealis(&["snapshot", "remove", "kept"])?;
    let given_up = change(cluster, 10)?.at;
    cluster.borealis(&["backup", "to", url, "--keep", "1s", "--every", "1s"])?;
    cluster.wait_for("the first generation to end", SOON, |cluster| {
        change(cluster, 10)?;
        let report: Value = serde_json::from_str(&cluster.borealis(&["backup", "--json"])?)?;
        let oldest = report["archive"]["spans"][0]["from"].as_str().unwrap_or("epoch");
        Ok(cluster.sql(&format!("SELECT '{given_up}'::timestamptz < '{oldest}'"))? == "t")
    })?;
    // A sweep has its turn after each round.
    (0..3).try_for_each(|_| cluster.borealis(&["backup", "now"]).map(drop))
}

fn wait_for_backup_to_say(cluster: &Cluster, words: &str) -> Result<()> {
    let says = |cluster: &Cluster| Ok(cluster.borealis(&["backup"])?.contains(words));
    cluster.wait_for(words, SOON, says).map(drop)
}

#[test]
#[ignore = "takes minutes"]
fn a_restore_in_another_directory_keeps_its_objects_by_a_lease_or_fetches_first() -> Result<()> {
    let (shelf, mut original) = (Shelf::new("shelf")?, with_table("lessor", "0")?);
    let (far, url, leases) = (add_far(&mut original)?, shelf.url("shop"), shelf.path("shop/leases"));
    original.borealis(&["backup", "to", &url])?;
    original.borealis(&["snapshot", "create", "kept"])?;
    let (object, changed) = spoiled(&shelf.path("shop/data"))?;
    let sound = std::fs::read(&object)?;
    // The restore cannot finish while one piece is spoiled.
    std::fs::write(&object, changed)?;
    let mut restored = Cluster::prepare("lessee", &[])?;
    restored.start_with(&["--restore", &url, "--snapshot", "kept"])?;
    ensure!(!files(&leases)?.is_empty());

    // Storage nodes renew the lease when they start. Nothing of the restore runs while the original gives its objects up.
    restored.kill_everything()?;
    files(&leases)?.iter().try_for_each(std::fs::remove_file)?;
    restored.start()?;
    restored.wait_for("the renewal", SOON, |_| Ok(!files(&leases)?.is_empty()))?;
    restored.borealis(&["down"])?;
    give_up_everything(&original, &url)?;
    ensure!(object.exists(), "the backup has removed what the restore lacks");
    // From here on no round comes that would give the sweep a turn.
    original.borealis(&["backup", "to", &url, "--keep", "1s", "--every", "1h"])?;
    original.borealis(&["backup", "now"])?;
    wait_for_backup_to_say(&original, "expired objects are kept: a restore has a lease")?;

    std::fs::write(&object, sound)?;
    restored.start()?;
    assert_eq!(restored.sql(CHECKSUM)?, far);
    restored.wait_for("everything to be here", SOON, |cluster| Ok(ways(cluster)?.is_empty()))?;
    assert_eq!(files(&leases)?, [] as [PathBuf; 0]);
    original.wait_for("the old objects to go", SOON, |_| Ok(!object.exists()))?;
    // The worker tells of a step when that is over, and one step removes many objects.
    original.wait_for("the backup to keep no old objects", SOON, |cluster| {
        Ok(!cluster.borealis(&["backup"])?.contains("expired objects are kept"))
    })?;

    original.borealis(&["backup", "off"])?;
    std::fs::set_permissions(&leases, Permissions::from_mode(0o500))?;
    let output = restored.borealis_output(&["restore", "cautious", "--from", &url]);
    std::fs::set_permissions(&leases, Permissions::from_mode(0o700))?;
    let (said, warned) = output.map(|output| (output.stdout, output.stderr))?;
    let (said, warned) = (String::from_utf8(said)?, String::from_utf8(warned)?);
    ensure!(
        warned.contains("fetched first") && warned.contains("no lease"),
        "{warned}"
    );
    std::fs::rename(shelf.path("shop"), shelf.path("unmounted"))?;
    assert_eq!(Session::open(&restored.printed_endpoint(&said)?)?.sql(CHECKSUM)?, far);
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn a_restore_answers_without_a_piece_that_it_cannot_get_and_fetches_that_when_it_can() -> Result<()> {
    let (shelf, mut cluster) = (Shelf::new("shelf")?, with_table("unfetched", "0")?);
    cluster.configure("instance-1", |config| {
        config["limits"]["page_read_ms_max"] = json!(10_000)
    })?;
    let (far, noted, url) = (add_far(&mut cluster)?, change(&cluster, 10)?, shelf.url("shop"));
    cluster.borealis(&["backup", "to", &url])?;
    cluster.borealis(&["snapshot", "create", "kept"])?;
    let (object, changed) = spoiled(&shelf.path("shop/data"))?;
    let sound = std::fs::read(&object)?;
    std::fs::write(&object, changed)?;

    let said = cluster.borealis(&["restore", "early", "--snapshot", "kept"])?;
    ensure!(said.contains("are read from the store when needed"), "{said}");
    let early = &cluster.printed_endpoint(&said)?;
    check(early, &noted)?;
    let name = object.file_name().context("a name")?.display().to_string();
    wait_for_error(&cluster, &format!("{name} is damaged"))?;
    check_refusal(&cluster, early, &url)?;
    ensure!(
        cluster
            .borealis(&["status", "--cluster", "early"])?
            .contains("of the data is local")
    );
    assert_eq!(unfetched(&cluster, "main")?, Value::Null);

    // The original gives up the snapshot and its whole generation: the objects stay for as long as the restore lacks something.
    give_up_everything(&cluster, &url)?;
    cluster.log_with("backup", "expired objects are kept")?;
    ensure!(object.exists());
    wait_for_backup_to_say(&cluster, "a restore in this directory still reads")?;
    cluster.borealis(&["stop", "storage-6"])?;
    wait_for_backup_to_say(&cluster, "there is no answer from storage-6")?;
    cluster.borealis(&["start", "storage-6"])?;

    // Without the store, and after the death of everything, what was fetched is there.
    std::fs::rename(shelf.path("shop"), shelf.path("unmounted"))?;
    cluster.kill_everything()?;
    cluster.start()?;
    wait_for_error(&cluster, "No such file")?;
    let session = Session::open(early)?;
    session.sql("SELECT bt_index_parent_check('t_pkey', true, true); UPDATE t SET filler = 'later' WHERE id < 100")?;
    let cloned = cluster.borealis(&["clone", "twin", "--from", "early"])?;
    check_refusal(&cluster, &cluster.printed_endpoint(&cloned)?, &url)?;

    std::fs::write(shelf.path("unmounted/data").join(&name), sound)?;
    std::fs::rename(shelf.path("unmounted"), shelf.path("shop"))?;
    assert_eq!(session.sql(CHECKSUM)?, far);
    cluster.wait_for("everything to be here", SOON, |cluster| Ok(ways(cluster)?.is_empty()))?;
    assert_eq!(
        [unfetched(&cluster, "early")?, unfetched(&cluster, "twin")?],
        [Value::Null, Value::Null]
    );
    cluster.wait_for("the old objects to go", SOON, |cluster| {
        change(cluster, 10).map(|_| !object.exists())
    })?;
    assert_eq!(Session::open(&cluster.printed_endpoint(&cloned)?)?.sql(CHECKSUM)?, far);
    // It fails if anything is damaged.
    cluster.borealis(&["storage", "scrub", "--all", "--wait"]).map(drop)
}

#[test]
fn a_snapshot_of_another_format_version_is_refused_and_leaves_nothing() -> Result<()> {
    const VERSION_AT: usize = 7;
    let (shelf, cluster) = (Shelf::new("versions")?, Cluster::up("other-format", &[])?);
    let url = shelf.url("shop");
    cluster.borealis(&["backup", "to", &url])?;
    cluster.borealis(&["snapshot", "create", "kept"])?;
    cluster.borealis(&["backup", "off"])?;
    for list in files(&shelf.path("shop/lists"))? {
        let mut bytes = std::fs::read(&list)?;
        bytes[VERSION_AT] = 3;
        let (checked, checksum) = bytes.split_last_chunk_mut().context("a list has a checksum")?;
        *checksum = crc32c::crc32c(checked).to_le_bytes();
        std::fs::write(&list, bytes)?;
    }
    let restore = ["restore", "later", "--from", &url, "--snapshot", "kept"];
    refused(
        &mut cluster.borealis_command(&restore),
        "has format version 3, this build reads versions up to 2",
    )?;
    ensure!(!cluster.borealis(&["cluster", "list"])?.contains("later"));
    Ok(())
}
