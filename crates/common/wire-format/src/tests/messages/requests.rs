//! Any request to a node.

use super::*;

pub(super) fn request() -> impl Strategy<Value = Request> {
    prop_oneof![
        (
            segment(),
            any::<([u8; 16], u32)>(),
            kind(),
            epoch(),
            path(),
            members(),
            members()
        )
            .prop_map(|(segment, (volume, group), kind, epoch, path, members, copy_from)| {
                Request::CreateSegment {
                    engine: units::EngineId::POSTGRESQL_15,
                    segment,
                    volume: VolumeId::from_bytes(volume),
                    group: GroupId::from_raw(group),
                    kind,
                    epoch,
                    path,
                    members,
                    copy_from,
                }
            }),
        (segment(), epoch()).prop_map(|(segment, epoch)| Request::RemoveSegment { segment, epoch }),
        segment().prop_map(|segment| Request::TellStanding { segment }),
        (
            segment(),
            path(),
            position(),
            cursor(),
            crate::tests::bytes(9),
            any::<u32>()
        )
            .prop_map(
                |(segment, path, after, from, until, bytes_max)| Request::FetchVersions {
                    segment,
                    path,
                    after,
                    from,
                    until,
                    bytes_max,
                }
            ),
        (segment(), epoch(), path(), position()).prop_map(|(segment, epoch, path, above)| Request::Promise {
            segment,
            epoch,
            path,
            above
        }),
        (segment(), epoch(), path(), members()).prop_map(|(segment, epoch, path, members)| Request::Install {
            segment,
            epoch,
            path,
            members,
        }),
        (segment(), epoch(), position(), batch()).prop_map(|(segment, epoch, durable, batch)| Request::Append {
            segment,
            epoch,
            durable,
            batch: EncodedBatch::new(batch),
        }),
        (segment(), epoch(), position(), position(), position(), position()).prop_map(
            |(segment, epoch, durable, floor, all_complete, on_every_full)| Request::Announce {
                segment,
                epoch,
                durable,
                floor,
                all_complete,
                on_every_full,
            }
        ),
        (segment(), path(), position(), position(), any::<u32>()).prop_map(
            |(segment, path, after, through, bytes_max)| Request::FetchBatches {
                segment,
                path,
                after,
                through,
                bytes_max,
            }
        ),
        (
            segment(),
            epoch(),
            lsn(),
            position(),
            prop::collection::vec(page_key(), 0..4)
        )
            .prop_map(|(segment, epoch, read_point, needed, pages)| Request::ReadPageList {
                segment,
                epoch,
                read_point,
                needed,
                pages,
            }),
        (segment(), epoch(), lsn(), position(), page_key(), any::<u32>()).prop_map(
            |(segment, epoch, read_point, needed, first, count)| Request::ReadPages {
                segment,
                epoch,
                read_point,
                needed,
                first,
                count,
            }
        ),
        (
            segment(),
            epoch(),
            lsn(),
            position(),
            prop::option::of(catalog_key()),
            any::<u32>()
        )
            .prop_map(|(segment, epoch, read_point, needed, after, entries_max)| {
                Request::ScanCatalog {
                    segment,
                    epoch,
                    read_point,
                    needed,
                    after,
                    entries_max,
                }
            }),
        (segment(), epoch(), lsn()).prop_map(|(segment, epoch, at)| Request::ReadFlushHeader { segment, epoch, at }),
        (segment(), path(), lsn(), any::<u32>(), lsn(), any::<u32>()).prop_map(
            |(segment, path, after, offset, through, bytes_max)| Request::ReadLog {
                segment,
                asked: LogAsked {
                    path,
                    after,
                    offset,
                    through,
                    bytes_max,
                },
            }
        ),
        (segment(), path(), lsn()).prop_map(|(segment, path, cut)| Request::TellReach { segment, path, cut }),
        (segment(), segment(), path(), lsn()).prop_map(|(segment, heir, path, needed)| Request::ShareLayers {
            segment,
            heir,
            path,
            needed
        }),
        (segment(), epoch(), members(), lsn()).prop_map(|(segment, epoch, members, floor)| Request::BeginSegment {
            segment,
            epoch,
            members,
            floor
        }),
        any::<[u8; 16]>().prop_map(|bytes| Request::VolumeStatus {
            volume: units::VolumeId::from_bytes(bytes)
        }),
        (any::<Vec<[u8; 16]>>(), lsn(), lsn()).prop_map(|(volumes, retained_from, unarchived_from)| {
            let mut volumes = volumes.into_iter().map(units::VolumeId::from_bytes);
            let asked = crate::usage::UsageAsked {
                current: volumes.by_ref().take(1).collect(),
                abandoned: volumes.by_ref().take(2).collect(),
                older: volumes.collect(),
                retained_from,
                unarchived_from,
            };
            Request::MeasureUsage { asked }
        }),
        Just(Request::Status),
        Just(Request::Scrub),
        (segment(), epoch(), any::<Option<u64>>()).prop_map(|(segment, epoch, volume_time_us)| Request::RenewLease {
            segment,
            epoch,
            volume_time_us
        }),
        scan_request(),
        segment().prop_map(|segment| Request::ListMembers { segment }),
        (segment(), position(), position(), any::<u32>()).prop_map(|(segment, after, through, bytes_max)| {
            Request::FetchHistory {
                segment,
                after,
                through,
                from: VersionCursor::default(),
                bytes_max,
            }
        }),
        (segment(), position(), position(), position()).prop_map(|(segment, after, through, parent)| {
            Request::ExportHistory {
                segment,
                after,
                through,
                from: VersionCursor::default(),
                bytes_max: 1 << 20,
                label: timeline::Branch {
                    epoch: through.epoch,
                    parent,
                },
            }
        }),
        (segment(), lsn(), position()).prop_map(|(segment, after, through)| Request::ReadFlushes {
            segment,
            after,
            through
        }),
    ]
}
