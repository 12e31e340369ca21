//! The objects of an archive, and what a reader makes of a manifest.

use std::fmt::Debug;

use archive::{
    Catalog, Cut, Cuts, Damage, Fault, Head, Increment, Manifest, Object, ObjectName, Part, Parts, Plan, Settings,
    Shape, Share, Snapshot,
};
use bytes::Bytes;
use timeline::{Branch, Path};
use units::{EngineId, Epoch, GroupId, Lsn, Position, VolumeId};
use wire_format::message::VersionCursor;
use wire_format::versions::{BlockName, Origin, Run};

/// Any bytes, sealed, as an object of every kind.
pub(crate) fn object(data: &[u8]) {
    let sealed: Bytes = [data, &crc32c::crc32c(data).to_le_bytes()].concat().into();
    if let Some(manifest) = read::<Manifest>(&sealed) {
        let catalog = Catalog {
            manifest,
            ..Catalog::default()
        };
        assert!(catalog.spans().len() <= catalog.increments().len());
        assert!(catalog.bytes() == 0 || !catalog.increments().is_empty());
    }
    for part in read::<Parts>(&sealed).iter().flat_map(|parts| &parts.parts) {
        assert_eq!(part.versions().content, part.content);
    }
    let object = Origin {
        archive: 1,
        list: 1,
        random: 1,
        offset: 0,
    };
    if let Ok(outlines) = Parts::outlines(Bytes::copy_from_slice(data), object) {
        assert!(outlines.is_sorted_by_key(|(_, outline)| outline.origin.offset));
    }
    read::<Cuts>(&sealed);
    read::<Settings>(&sealed);
    read::<Plan>(&sealed);
    read::<Share>(&sealed);
    read::<Damage>(&sealed);
}

fn read<T: Object + PartialEq + Debug>(bytes: &Bytes) -> Option<T> {
    let value = T::decode(bytes.clone()).ok()?;
    assert_eq!(T::decode(value.encode()).as_ref(), Ok(&value));
    Some(value)
}

fn position(epoch: u64, lsn: u64) -> Position {
    Position::new(Epoch::from_raw(epoch), Lsn::from_raw(lsn))
}

fn name(random: u64) -> ObjectName {
    ObjectName {
        manifest: 1,
        random,
        bytes: 100,
        digest: [7; 32],
        head: Some(Head { bytes: 9, checksum: 1 }),
    }
}

fn increment(number: u64, after: Position, through: Position) -> Increment {
    let branch = |(epoch, parent)| Branch {
        epoch: Epoch::from_raw(epoch),
        parent,
    };
    Increment {
        number,
        level: 0,
        volume: VolumeId::from_bytes([1; 16]),
        shape: Shape {
            engine: EngineId::POSTGRESQL_15,
            group_blocks: 64,
            stripe_blocks: 8,
            has_tails: true,
            groups_count: 2,
        },
        path: Path::new([(1, Position::ZERO), (2, position(1, 20))].map(branch).to_vec()).expect("a path"),
        after,
        through: Cut {
            position: through,
            at_us: number,
        },
        lowest: Lsn::ZERO,
        earliest_us: number,
        begins_us: (after == Position::ZERO).then_some(number),
        until_us: number + 1,
        cuts: Some(name(1)),
        settings: name(2),
        data: vec![name(3)],
    }
}

/// A sound object of each kind, without its checksum.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let (base, next) = (
        increment(3, Position::ZERO, position(1, 10)),
        increment(16, position(1, 10), position(2, 30)),
    );
    let plan = Plan {
        shape: next.shape.clone(),
        path: next.path.clone(),
        cut: next.through,
        epoch_max: next.path.epoch(),
        settings: name(2),
        data: vec![name(3)],
    };
    let snapshot = Snapshot {
        name: "kept".to_owned(),
        at_us: 5,
        bytes: 100,
        plan: name(4),
    };
    let manifest = Manifest {
        number: 16,
        first: 2,
        increments: vec![base, next],
        snapshots: vec![snapshot],
        ..Manifest::default()
    };
    let block = BlockName {
        first_key: Bytes::from("k"),
        bytes: 5,
        checksum: 9,
    };
    let parts = vec![Part {
        group: GroupId::LEAD,
        from: VersionCursor::default(),
        next: Some(VersionCursor::default()),
        runs: vec![Run {
            blocks: vec![block],
            ..Run::default()
        }],
        content: Bytes::from("block"),
    }];
    let files = vec![("postgresql.conf".to_owned(), Bytes::from("work_mem = 8MB"))];
    let sealed = [
        manifest.encode(),
        Parts { parts }.encode(),
        Cuts(vec![(Lsn::from_raw(12), 50), (Lsn::from_raw(30), 40)]).encode(),
        Settings { files }.encode(),
        plan.encode(),
        Damage {
            faults: vec![Fault {
                name: name(3).text(),
                corruption: None,
            }],
            plans: vec![name(4)],
            rollback: None,
        }
        .encode(),
        Share {
            plan,
            links: vec!["one".to_owned(), "two".to_owned()],
        }
        .encode(),
    ];
    sealed.iter().map(|bytes| bytes[..bytes.len() - 4].to_vec()).collect()
}
