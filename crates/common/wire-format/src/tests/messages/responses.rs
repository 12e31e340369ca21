//! Any answer of a node.

use super::*;

pub(super) fn standing() -> impl Strategy<Value = Standing> {
    (
        segment(),
        path(),
        position(),
        position(),
        position(),
        position(),
        position(),
    )
        .prop_map(
            |(segment, path, complete, durable, floor, all_complete, on_every_full)| Standing {
                segment,
                path,
                complete,
                durable,
                floor,
                all_complete,
                on_every_full,
            },
        )
}

pub(super) fn refusal() -> impl Strategy<Value = Refusal> {
    prop_oneof![
        (epoch(), epoch()).prop_map(|(asked, promised)| Refusal::StaleEpoch { asked, promised }),
        Just(Refusal::LogOnly),
        Just(Refusal::ScanBusy),
        Just(Refusal::ContextForgotten),
        ".{0,20}".prop_map(|what| Refusal::ScanUnsupported { what }),
        segment().prop_map(|segment| Refusal::UnknownSegment { segment }),
        epoch().prop_map(|epoch| Refusal::UnknownTimeline { epoch }),
        (position(), position()).prop_map(|(complete, needed)| Refusal::NotComplete { complete, needed }),
        (lsn(), position()).prop_map(|(read_point, floor)| Refusal::BelowFloor { read_point, floor }),
        position().prop_map(|oldest| Refusal::LogCollected { oldest }),
        ".{0,20}".prop_map(|what| Refusal::Damaged { what }),
        ".{0,20}".prop_map(|what| Refusal::Stopped { what }),
        ".{0,20}".prop_map(|what| Refusal::Redo { what }),
        ".{0,20}".prop_map(|what| Refusal::Malformed { what }),
    ]
}

pub(super) fn promised() -> impl Strategy<Value = Promised> {
    let groups = prop::collection::vec(any::<u32>().prop_map(GroupId::from_raw), 0..3);
    let held = (position(), position(), lsn(), groups).prop_map(|(end, previous, boundary, groups)| HeldFlush {
        end,
        previous,
        boundary,
        groups,
    });
    (
        segment(),
        epoch(),
        any::<bool>(),
        path(),
        position(),
        position(),
        prop::collection::vec(held, 0..4),
    )
        .prop_map(|(segment, epoch, vouches, path, complete, durable, held)| Promised {
            segment,
            epoch,
            vouches,
            path,
            complete,
            durable,
            held,
        })
}

pub(super) fn node_status() -> impl Strategy<Value = NodeStatus> {
    let one = (
        segment(),
        any::<([u8; 16], u32, u64, bool, bool)>(),
        epoch(),
        position(),
        position(),
        position(),
        (any::<(bool, bool)>(), position(), any::<(u64, u64)>()),
    )
        .prop_map(
            |(segment, (volume, group, layer_bytes, vouches, stranded), promised, complete, durable, floor, copy)| {
                let ((copying, mending), copied_through, (copied_bytes, copied_bytes_expected)) = copy;
                SegmentStatus {
                    segment,
                    volume: VolumeId::from_bytes(volume),
                    group: GroupId::from_raw(group),
                    kind: if vouches { SegmentKind::Full } else { SegmentKind::Tail },
                    promised,
                    complete,
                    durable,
                    floor,
                    layer_bytes,
                    vouches,
                    stranded,
                    copying,
                    copied_through,
                    copied_bytes,
                    copied_bytes_expected,
                    mending,
                    unfetched_bytes: layer_bytes / 2,
                }
            },
        );
    (
        prop::collection::vec(one, 0..3),
        any::<(u64, u64, u64)>(),
        prop::option::of(".{0,20}"),
        scrub_status(),
    )
        .prop_map(
            |(segments, (journal_bytes, memory_table_bytes, pages_read), stopped, scrub)| NodeStatus {
                segments,
                journal_bytes,
                memory_table_bytes,
                pages_read,
                fetch_error: scrub.failed.clone(),
                stopped,
                scrub,
            },
        )
}

pub(super) fn scrub_status() -> impl Strategy<Value = ScrubStatus> {
    let numbers = any::<([u64; 3], [u64; 4], bool)>();
    (numbers, prop::option::of(".{0,20}")).prop_map(
        |(([asked, ended, ended_at], [bytes, bytes_expected, damaged, mended], is_under_way), failed)| ScrubStatus {
            asked,
            ended,
            ended_at,
            is_under_way,
            bytes,
            bytes_expected,
            damaged,
            mended,
            failed,
        },
    )
}

pub(super) fn response() -> impl Strategy<Value = Response> {
    let page = any::<u8>().prop_map(|fill| {
        Page::from_bytes(&[fill; units::PAGE_BYTES])
            .expect("one page of bytes")
            .into()
    });
    let entry = (catalog_key(), lsn(), prop::option::of(crate::tests::bytes(50)));
    let entry = entry.prop_map(|(key, lsn, value)| CatalogEntry { key, lsn, value });
    prop_oneof![
        Just(Response::SegmentCreated),
        Just(Response::SegmentRemoved),
        versions().prop_map(Response::Versions),
        standing().prop_map(Response::Standing),
        promised().prop_map(Response::Promised),
        (segment(), position(), any::<bool>()).prop_map(|(segment, complete, vouches)| Response::Installed {
            segment,
            complete,
            vouches
        }),
        (segment(), epoch(), position()).prop_map(|(segment, epoch, complete)| Response::Appended {
            segment,
            epoch,
            complete,
        }),
        (segment(), position(), any::<bool>()).prop_map(|(segment, complete, vouches)| Response::Announced {
            segment,
            complete,
            vouches,
        }),
        prop::collection::vec(batch().prop_map(EncodedBatch::new), 0..3).prop_map(Response::Batches),
        log_part().prop_map(Response::Log),
        prop::collection::vec(page, 0..3).prop_map(Response::Pages),
        (any::<u32>(), crate::tests::bytes(60)).prop_map(|(count, answer)| Response::Scanned { count, answer }),
        prop::collection::vec(entry, 0..4).prop_map(Response::Catalog),
        (lsn(), lsn()).prop_map(|(complete, last)| Response::Reach { complete, last }),
        lsn().prop_map(|floor| Response::LayersShared { floor }),
        (position(), position(), lsn(), any::<u64>(), crate::tests::bytes(60)).prop_map(
            |(end, previous, boundary, written_at_us, marks)| {
                Response::FlushHeader {
                    end,
                    previous,
                    boundary,
                    written_at_us,
                    marks,
                }
            }
        ),
        any::<[u64; 6]>().prop_map(|[live, history, backup, replication, clones, reclaimable]| {
            Response::Usage(crate::usage::Usage {
                live,
                history,
                backup,
                replication,
                clones,
                reclaimable,
            })
        }),
        node_status().prop_map(Response::Status),
        refusal().prop_map(Response::Refused),
    ]
}
