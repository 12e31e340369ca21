//! Layers of an encrypted cluster are changed so that all their checksums still match.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON, marker};
use wire_format::codec::{Reader, Writer};

const SUMS: &str = "SELECT count(*), sum(hashtext(secret)::bigint) FROM secrets";
const CIPHERTEXT_HEADER_BYTES: usize = 44;
/// The polynomial of CRC-32C. Adding it anywhere in a block leaves the checksum unchanged.
const POLYNOMIAL: [u8; 5] = [0xF1, 0x76, 0xEC, 0x05, 0x01];

fn change_block(layer: &mut [u8]) -> Result<()> {
    let checksum = crc32c::crc32c(layer);
    layer[CIPHERTEXT_HEADER_BYTES..]
        .iter_mut()
        .zip(POLYNOMIAL)
        .for_each(|(byte, change)| *byte ^= change);
    ensure!(
        crc32c::crc32c(layer) == checksum,
        "the checksum would reveal the change"
    );
    Ok(())
}

/// Makes the first two entries of the index refer to each other's block.
fn misplace_blocks(layer: &mut [u8]) -> Result<()> {
    let (body, footer) = layer.split_last_chunk_mut::<28>().context("a footer")?;
    let index = &mut body[u64::from_le_bytes(footer[..8].try_into()?) as usize..];
    let (mut input, mut out) = (Reader::new(index.to_vec().into()), Writer::default());
    out.varint(input.varint("layer")?);
    out.varint(input.varint("blocks")?);
    let mut entry = || -> Result<_> {
        ensure!(input.u8("kind")? == 1, "the layer begins with pages");
        Ok((
            input.page_key("key")?,
            [
                input.varint("offset")?,
                input.varint("length")?,
                input.varint("checksum")?,
            ],
        ))
    };
    let (first, second) = (entry()?, entry()?);
    for (key, block) in [(first.0, second.1), (second.0, first.1)] {
        out.u8(1);
        out.page_key(key);
        block.into_iter().for_each(|number| out.varint(number));
    }
    index[..out.written().len()].copy_from_slice(out.written());
    footer[16..20].copy_from_slice(&crc32c::crc32c(index).to_le_bytes());
    Ok(())
}

fn largest_layer(cluster: &Cluster, node: &str) -> Result<Option<PathBuf>> {
    let mut layers = Vec::new();
    for entry in fs::read_dir(cluster.directory().join("storage").join(node).join("layers"))? {
        let entry = entry?;
        layers.push((entry.metadata()?.len(), entry.path()));
    }
    Ok(layers.into_iter().max().map(|(_, path)| path))
}

fn tamper(cluster: &Cluster, node: &str, change: fn(&mut [u8]) -> Result<()>) -> Result<()> {
    cluster.borealis(&["stop", node])?;
    let path = largest_layer(cluster, node)?.context("a layer")?;
    let mut layer = fs::read(&path)?;
    ensure!(layer.ends_with(b"BORLAYR3"), "{} is not encrypted", path.display());
    change(&mut layer)?;
    fs::write(&path, layer)?;
    cluster.borealis(&["start", node])?;
    cluster.wait_for("the node", SOON, |cluster| {
        Ok(cluster.storage_node(node)?["scrub"].is_object())
    })?;
    cluster.borealis(&["storage", "scrub", node, "--wait"])?;
    cluster.wait_for("the repair", SOON, |cluster| {
        let status = cluster.storage_node(node)?;
        Ok(status["scrub"]["files_mended"] == 1 && status["damaged"] == false && status["mending"] == false)
    })?;
    let log = fs::read_to_string(cluster.directory().join(format!("log/{node}.log")))?;
    ensure!(log.contains("failed authentication"), "{log}");
    Ok(())
}

#[test]
fn a_changed_and_a_misplaced_block_of_an_encrypted_cluster_are_repaired() -> Result<()> {
    let mut cluster = Cluster::prepare("tampering", &[])?.without_reader();
    let (_, key) = cluster.generate_key("master")?;
    cluster.start_with(&["--segments", "full", "--key", &key])?;
    let secret = marker::random();
    cluster.sql(&format!(
        "CREATE TABLE secrets AS SELECT '{secret}' || i AS secret FROM generate_series(1, 5000) i"
    ))?;
    let sums = cluster.sql(SUMS)?;
    // A clone makes every node write its memtable to a layer, which both clusters then share.
    cluster.borealis(&["clone", "copy"])?;
    tamper(&cluster, "storage-1", change_block)?;
    tamper(&cluster, "storage-2", misplace_blocks)?;

    // Both repaired segments are needed for the write quorum now.
    for node in ["storage-5", "storage-6"] {
        cluster.borealis(&["stop", node])?;
    }
    cluster.kill_writer()?;
    ensure!(cluster.sql(SUMS)? == sums, "the table has changed");
    let found = marker::find(secret.as_bytes(), &[cluster.directory().join("storage")])?;
    ensure!(found.is_empty(), "the marker is in {found:?}");
    Ok(())
}
