//! Changes that come with matching checksums.

use units::Position;
use wire_format::versions::{Origin, Outline};

use super::*;
use crate::ReadError;
use crate::journal_entry::{ENTRY_HEADER_BYTES, Entry, entry_header};
use crate::layer::file_name;
use crate::tests::archived::{asked, pass};
use crate::tests::copies::Target;
use crate::tests::filters::section_before;
use crate::tests::repair::Twins;

/// Sets the last four bytes so that the CRC-32C of all of them is `checksum`.
fn forge_checksum(bytes: &mut [u8], checksum: u32) {
    let (body, end) = bytes.split_last_chunk_mut().unwrap();
    let back = |state: u32, _| {
        if state >> 31 == 1 {
            (state ^ 0x82F6_3B78) << 1 | 1
        } else {
            state << 1
        }
    };
    *end = ((0..32).fold(!checksum, back) ^ !crc32c::crc32c(body)).to_le_bytes();
    assert_eq!(crc32c::crc32c(bytes), checksum);
}

fn overwrite(world: &World, file: &str, at: u64, bytes: &[u8]) {
    world.disk.write_at(file, at, bytes).unwrap();
    world.disk.sync(file).unwrap();
}

fn assert_repaired(corrupted: World) {
    assert_eq!(corrupted.store.damaged(), [SEGMENT]);
    let mut twins = Twins {
        corrupted,
        peer: marked_world(1),
    };
    twins.repair();
    twins.corrupted.restart(Some(0));
    twins.corrupted.check();
    twins.corrupted.upkeep();
    assert_gone(&twins.corrupted.disk, 0);
}

#[test]
fn a_forged_block_is_corruption_and_is_repaired() {
    for (change, expected) in ["failed authentication", "foreign key", "not encrypted"]
        .into_iter()
        .enumerate()
    {
        for is_scrubbed in [false, true] {
            let world = marked_world(1);
            let layer = world.store.segment(SEGMENT).unwrap().layers()[0].clone();
            let (blocks, mut bytes) = (layer.blocks.range(0..1).unwrap(), Vec::new());
            layer.read_packed(&blocks, &mut bytes).unwrap();
            let plaintext = layer.decrypt(&blocks[0], &bytes).unwrap().into_owned();
            match change {
                0 => bytes[50] ^= 1,
                1 => bytes[4..20].copy_from_slice(&key(9).id().bytes()),
                _ => bytes[..plaintext.len()].copy_from_slice(&plaintext),
            }
            forge_checksum(&mut bytes, blocks[0].checksum);
            overwrite(&world, &file_name(layer.number), blocks[0].offset, &bytes);
            assert!(
                layer
                    .entries(&blocks[0])
                    .is_err_and(|error| error.to_string().contains(expected))
            );
            drop(layer);
            if is_scrubbed {
                assert_eq!(world.store.scrub(&|_| true).unwrap().damaged, 1);
            } else {
                let sent = world
                    .store
                    .versions(SEGMENT, &asked(&world, Position::ZERO, Default::default(), u32::MAX));
                assert!(
                    matches!(sent, Err(ReadError::Corrupt { .. })),
                    "it reaches no peer and no backup"
                );
            }
            assert_repaired(world);
        }
    }
}

#[test]
fn a_forged_index_is_corruption_and_is_repaired() {
    // From the index's end: its tag, the ID of its key, and its extent.
    for distance in [1, 61, 78] {
        let mut world = marked_world(1);
        let (name, mut bytes) = files(&world.disk, "layers").remove(0);
        let (body, footer) = bytes.split_last_chunk_mut::<28>().unwrap();
        body[body.len() - distance] ^= 1;
        let index = &body[u64::from_le_bytes(*footer.first_chunk().unwrap()) as usize..];
        footer[16..20].copy_from_slice(&crc32c::crc32c(index).to_le_bytes());
        overwrite(&world, &name, 0, &bytes);
        world.reopen();
        let read = world
            .store
            .read_pages(SEGMENT, &world.path, world.last.lsn, FORK.page(0), 1);
        assert_eq!(read, Err(ReadError::Lost(SEGMENT)));
        assert_repaired(world);
    }
}

#[test]
fn a_forged_page_filter_is_corruption_and_is_repaired() {
    let mut world = marked_world(1);
    let (name, mut bytes) = files(&world.disk, "layers").remove(0);
    let index_at = section_before(&bytes, bytes.len());
    let filters_at = section_before(&bytes, index_at);
    let (filters, footer) = bytes[filters_at..index_at].split_last_chunk_mut::<28>().unwrap();
    assert_ne!(filters[0], 0, "the first block has a filter");
    filters[1] += 1;
    footer[16..20].copy_from_slice(&crc32c::crc32c(filters).to_le_bytes());
    overwrite(&world, &name, 0, &bytes);
    world.reopen();
    let read = world
        .store
        .read_pages(SEGMENT, &world.path, world.last.lsn, FORK.page(0), 1);
    assert_eq!(read, Err(ReadError::Lost(SEGMENT)));
    assert_repaired(world);
}

#[test]
fn a_misplaced_block_from_a_peer_or_a_backup_is_refused() {
    let (from, mut versions) = pass(&marked_world(1), Position::ZERO, u32::MAX).remove(0);
    let target = Target::new();
    assert!(matches!(
        target.store.take_archived(SEGMENT, &from, &versions),
        Err(ReadError::Key(_))
    ));
    activate(&target.store, 1);
    let blocks = &mut versions.runs[0].blocks;
    let next = blocks
        .iter()
        .position(|block| block.first_key != blocks[0].first_key)
        .unwrap();
    blocks[next].first_key = blocks[0].first_key.clone();
    let error = target.store.take_archived(SEGMENT, &from, &versions).unwrap_err();
    assert!(error.to_string().contains("failed authentication"), "{error}");
}

#[test]
fn a_sparse_layer_takes_inherited_blocks_but_no_unencrypted_ones() {
    for source in [0, 1] {
        let (world, store) = (marked_world(source), Target::new().store);
        assign(&store, [volume(MAIN, 2, &[1])]);
        let (from, versions) = pass(&world, Position::ZERO, u32::MAX).remove(0);
        let origin = Origin {
            archive: 1,
            list: 1,
            random: 1,
            offset: 0,
        };
        store
            .take_outline(
                SEGMENT,
                &Outline {
                    from,
                    next: None,
                    runs: versions.runs,
                    origin,
                },
            )
            .unwrap();
        for mut fetch in Vec::from_iter(std::iter::from_fn(|| store.next_fetch())) {
            let piece = &versions.content[fetch.origin().offset as usize..][..fetch.bytes() as usize];
            assert_eq!(store.take_fetched(&mut fetch, piece), Ok(source == 1));
        }
        if source == 1 {
            world.check_store(&store, world.last.lsn);
            complete(&store);
            assert_eq!(store.activity().reencrypted_bytes_written, 0);
        }
    }
}

/// Changes the last batch and recomputes its entry's checksum. Returns the start of its file.
fn forge_batch(world: &World) -> u64 {
    let location = world.store.journal_files.lock().location(SEGMENT, world.last).unwrap();
    let (name, at) = world.store.journal_files.lock().place(location.offset).unwrap();
    let (start, at, file) = (
        location.offset - at,
        at as usize - ENTRY_HEADER_BYTES,
        world.disk.read_all(&name).unwrap(),
    );
    let entry = Entry::decode(&file, start, at).unwrap();
    let mut payload = entry.payload.to_vec();
    payload[70] ^= 1;
    let header = entry_header(entry.offset, entry.synced, entry.kind, SEGMENT, &payload);
    overwrite(world, &name, at as u64, &[&header[..], &payload].concat());
    start
}

#[test]
fn a_forged_batch_is_corruption_and_is_repaired() {
    for is_relocated in [false, true] {
        let mut world = marked_world(1);
        if is_relocated {
            complete(&world.store);
        }
        let start = forge_batch(&world);
        assert_eq!(world.store.scrub(&|_| true).unwrap().damaged, 1);
        crate::tests::journal_repair::repair(&world, start);
        world.restart(Some(0));
        world.check();
        assert_gone(&world.disk, 0);

        forge_batch(&world);
        world.reopen();
        world.upkeep();
        assert!(
            !world.store.is_repairable(SEGMENT),
            "after a start, the segment has to be replaced"
        );
    }
}
