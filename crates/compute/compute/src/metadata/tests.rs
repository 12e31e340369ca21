//! The largest volume in the real metadata store.

use metadata_store::{Connection, ControlConfig, Store};
use units::{EngineId, Lsn, SegmentId, SegmentKind, VolumeId};
use volume::descriptor::{GroupDescriptor, MemberDescriptor, Seal, TimelineDescriptor, Unmade};

use super::*;

/// The protection groups of 128 TiB.
const GROUPS_COUNT: u32 = 13_108;
const EPOCHS_COUNT: u64 = 5_000;

fn member(group: u32, index: u32) -> MemberDescriptor {
    MemberDescriptor {
        segment: SegmentId::from_bytes((u128::from(group) << 32 | u128::from(index)).to_be_bytes()),
        node: format!("storage-{index}"),
        address: format!("127.0.0.1:{}", 5000 + index),
        zone: ["a", "b", "c"][index as usize % 3].parse().unwrap(),
        kind: SegmentKind::Full,
    }
}

fn largest_descriptor() -> VolumeDescriptor {
    let group = |group| GroupDescriptor {
        group,
        membership_version: 1,
        members: (0..6).map(|index| member(group, index)).collect(),
        joining: None,
    };
    let timeline = |epoch: u64| TimelineDescriptor {
        epoch: Epoch::from_raw(epoch),
        parent: Epoch::from_raw(epoch - 1),
        branch: Lsn::from_raw((epoch - 1) << 32),
        seal: (epoch < EPOCHS_COUNT).then_some(Seal(Lsn::from_raw(epoch << 32))),
    };
    VolumeDescriptor {
        groups: (0..GROUPS_COUNT).map(group).collect(),
        timelines: (1..=EPOCHS_COUNT).map(timeline).collect(),
        unmade: (0..GROUPS_COUNT)
            .map(|group| Unmade(member(group, 5).segment))
            .collect(),
        ..volume::creation::descriptor(VolumeId::from_bytes([1; 16]), EngineId::POSTGRESQL_15, Vec::new())
    }
}

/// Drives the volume through its creation, a recovery and a membership change, and returns its last descriptor.
async fn create_recover_and_change(control: &Client) -> VolumeDescriptor {
    while control.skip_epochs(EPOCHS_COUNT - 1).await.is_err() {
        tokio::time::sleep(PAUSE).await;
    }
    let created = largest_descriptor();
    let epoch = control.take_epoch().await.unwrap().epoch;
    control.create(epoch, created.to_text()).await.unwrap();

    let taken = control.take_epoch().await.unwrap();
    let epoch = Epoch::from_raw(taken.epoch);
    let metadata = Metadata::new(control, epoch, taken.revision);
    let recovered = created.opened_by(epoch, Lsn::from_raw(EPOCHS_COUNT << 32));
    assert!(metadata.swap(&recovered).await);
    let changed = recovered.with_group(recovered.groups[7_000].joint(member(7_000, 0).segment, member(7_000, 6)));
    assert!(metadata.swap(&changed).await);
    changed
}

#[tokio::test]
async fn a_volume_of_128_tib_fits_and_a_swap_writes_only_what_changed() {
    let directory = std::env::temp_dir().join(format!("borealis-largest-volume-{}", std::process::id()));
    std::fs::create_dir_all(&directory).unwrap();
    let (file, socket) = (directory.join("metadata.redb"), directory.join("control.sock"));
    let (stop, stopping) = tokio::sync::watch::channel(false);
    let (server_file, server_socket) = (file.clone(), socket.clone());
    let server = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let serving = metadata_store::run(
            metadata_store::Site::single(&server_file),
            &server_socket,
            ControlConfig::default(),
            None,
            stopping,
        );
        runtime.unwrap().block_on(serving).unwrap();
    });
    let control = Client::new(&socket);
    let changed = create_recover_and_change(&control).await;
    assert!(control.read().await.unwrap().descriptor == Some(changed.to_text()));
    stop.send_replace(true);
    server.join().unwrap();

    let snapshot = Connection::new(&socket, &file).read("").unwrap();
    std::fs::remove_dir_all(&directory).unwrap();
    assert!(snapshot.entries.iter().all(|entry| entry.value.len() <= 64 << 10));
    let written_at = |revision| -> Vec<&str> {
        let entries = snapshot.entries.iter().filter(|entry| entry.revision == revision);
        let parts = entries.filter_map(|entry| entry.key.strip_prefix("descriptors/")?.split_once('/'));
        parts.map(|(_id, name)| name).collect()
    };
    assert_eq!(written_at(snapshot.revision - 1), ["timelines/00000019"]);
    assert_eq!(written_at(snapshot.revision), ["groups/00007000"]);
}
