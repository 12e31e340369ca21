//! The objects of an archive, and what a reader makes of a manifest.

use std::fmt::Debug;

use archive::{
    Catalog, Cut, Cuts, Damage, ENCRYPTED_FORMAT_VERSION, Encrypted, Fault, Head, Increment, Manifest, Object,
    ObjectName, Part, Parts, Plan, Settings, Shape, Share, Snapshot, WrappedKeys, decode_parts, decode_settings,
};
use bytes::Bytes;
use encryption::{DataKey, Keyring, Purpose};
use timeline::{Branch, Path};
use units::{EngineId, Epoch, GroupId, Lsn, Position, VolumeId};
use wire_format::codec::Writer;
use wire_format::message::VersionCursor;
use wire_format::versions::{BlockName, Origin, Run};

/// Any bytes, sealed, as an object of every kind.
pub(crate) fn object(data: &[u8]) {
    let sealed = with_checksum(data);
    if let Some(manifest) = read::<Manifest>(&sealed) {
        let catalog = Catalog {
            manifest,
            ..Catalog::default()
        };
        assert!(catalog.spans().len() <= catalog.increments().len());
        assert!(catalog.envelopes_for(catalog.keys_in_use()).len() <= catalog.manifest.envelopes.len());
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

/// Any bytes as an encrypted object, and as the plaintext of an authentic one.
pub(crate) fn encrypted(data: &[u8]) {
    let (name, keys) = (encrypted_name(), [key()]);
    for object in [
        data.to_vec(),
        encrypt(Parts::KIND, data, b"block"),
        encrypt(Settings::KIND, data, &[]),
    ] {
        if let Ok(Parts { parts }) = decode_parts(&name, with_checksum(&object), &keys) {
            assert!(
                parts
                    .iter()
                    .all(|part| Vec::from_iter(part.blocks()).concat() == part.content)
            );
        }
        if let Ok(settings) = decode_settings(&name, with_checksum(&object), &keys) {
            assert_eq!(read(&settings.encode()), Some(settings));
        }
    }
}

/// The plaintexts of parts and of settings, and the objects that have them.
pub(crate) fn encrypted_seeds() -> Vec<Vec<u8>> {
    const KIND_AT: usize = 8;
    const BODY_AT: usize = 10;
    let seeds = seeds();
    let body = |kind| {
        &seeds
            .iter()
            .find(|seed| seed[KIND_AT] == kind)
            .expect("each kind has a seed")[BODY_AT..]
    };
    let (entries, settings) = (
        body(Parts::KIND).strip_suffix(b"block").expect("blocks come last"),
        body(Settings::KIND),
    );
    let parts = encrypt(Parts::KIND, entries, b"block");
    decode_parts(&encrypted_name(), with_checksum(&parts), &[key()]).expect("the seed is authentic");
    vec![
        entries.to_vec(),
        settings.to_vec(),
        parts,
        encrypt(Settings::KIND, settings, &[]),
    ]
}

fn key() -> DataKey {
    DataKey::from_secret(&[1; 32])
}

fn encrypted_name() -> ObjectName {
    ObjectName {
        encrypted: Some(Encrypted {
            key: key().id(),
            identity: 3,
        }),
        ..name(5)
    }
}

fn encrypt(kind: u8, body: &[u8], blocks: &[u8]) -> Vec<u8> {
    let (mut out, name) = (Writer::default(), encrypted_name().text());
    out.raw(b"BORARCH");
    out.raw(&[ENCRYPTED_FORMAT_VERSION, kind]);
    out.bytes(&key().id().bytes());
    out.bytes(&key().encrypt(
        Keyring::simulated(0).salt(),
        Purpose::BackupObject,
        name.as_bytes(),
        body,
    ));
    [out.written(), blocks].concat()
}

fn with_checksum(data: &[u8]) -> Bytes {
    [data, &crc32c::crc32c(data).to_le_bytes()].concat().into()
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
        encrypted: None,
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
        keys: [None].into(),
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
    let share = Share {
        plan: Plan {
            data: vec![encrypted_name()],
            ..plan.clone()
        },
        links: vec![String::new(); 2],
        envelopes: vec![WrappedKeys {
            keys: vec![key().id()],
            content: Bytes::from("{}"),
        }],
    };
    let checkpoint = Manifest {
        number: 17,
        checkpoint: 17,
        envelopes: share.envelopes.clone(),
        ..manifest.clone()
    };
    let sealed = [
        checkpoint.encode(),
        share.encode(),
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
            envelopes: Vec::new(),
        }
        .encode(),
    ];
    sealed.iter().map(|bytes| bytes[..bytes.len() - 4].to_vec()).collect()
}
