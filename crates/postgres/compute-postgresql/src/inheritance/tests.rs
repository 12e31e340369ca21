use compute::files::make;

use super::*;

const VOLUME: VolumeId = VolumeId::from_bytes([7; 16]);
const FILES: [&str; 4] = ["base/5/16384", "base/5/16385", "base/5/16384_vm", "autoprewarm.blocks"];

/// A cluster's directory; removed when it is dropped.
struct Cluster(PathBuf);

impl Drop for Cluster {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).expect("it is ours");
    }
}

impl Cluster {
    fn new(name: &str) -> Cluster {
        let directory = std::env::temp_dir().join(format!("borealis-{name}-{}", std::process::id()));
        fs::create_dir_all(directory.join("instances/instance-2")).expect("a temporary folder");
        Cluster(directory)
    }

    fn config(&self, instance: &str) -> InstanceConfig {
        serde_json::from_value(serde_json::json!({
            "name": instance, "directory": self.0, "listen_address": "127.0.0.1", "port": 1, "cluster": "",
            "cluster_secret_file": "", "password_file": "", "control_socket": "", "postgresql_bin": "", "storage": [],
        }))
        .expect("a configuration")
    }

    /// A writer epoch of this instance's, with some files.
    fn writer_epoch(&self, instance: &str, epoch: u64) {
        let data = self.config(instance).data_directory();
        for file in FILES {
            make(data.join(file).parent().expect("a folder")).expect("a folder");
            fs::write(data.join(file), epoch.to_string()).expect("a file");
        }
        let note = Note {
            volume: VOLUME.to_string(),
            epoch,
            end: None,
        };
        note.write(&data).expect("a note");
    }

    fn end(&self, instance: &str, last: Position) {
        let kept = Unlogged {
            lsn: Lsn::from_raw(1234),
            key: None,
        };
        end(&self.config(instance), last, kept, &unlogged()).expect("a note");
    }

    /// What the instance finds when the volume ends there: whose files, and whether the end was in order.
    fn take(&self, instance: &str, last: Position) -> (Vec<Option<String>>, bool) {
        let config = self.config(instance);
        let unlogged_lsn = take(&config, VOLUME, last, &unlogged(), None).expect("a directory");
        assert!(unlogged_lsn.is_none_or(|lsn| lsn == Lsn::from_raw(1234)));
        let content = |file| fs::read_to_string(config.data_directory().join(file)).ok();
        (FILES.map(content).into(), unlogged_lsn.is_some())
    }
}

fn unlogged() -> BTreeSet<String> {
    BTreeSet::from(["base/5/16384".to_owned()])
}

fn position(epoch: u64, lsn: u64) -> Position {
    Position::new(Epoch::from_raw(epoch), Lsn::from_raw(lsn))
}

fn found(relation: Option<&str>, beside: Option<&str>) -> Vec<Option<String>> {
    [relation, None, relation, beside]
        .map(|text| text.map(str::to_owned))
        .into()
}

#[test]
fn an_orderly_end_counts_where_it_was_and_as_often_as_nobody_wrote() {
    let cluster = Cluster::new("orderly");
    cluster.writer_epoch("instance-1", 3);
    cluster.end("instance-1", position(3, 500));
    for _ in 0..2 {
        let there = cluster.take("instance-1", position(3, 500));
        assert_eq!(
            there,
            (found(Some("3"), Some("3")), true),
            "a start that breaks off costs nothing"
        );
    }
    assert_eq!(
        cluster.take("instance-1", position(4, 500)),
        (found(None, Some("3")), false)
    );
    assert_eq!(
        cluster.take("instance-1", position(3, 500)),
        (found(None, Some("3")), false),
        "for good"
    );
}

#[test]
fn a_start_that_breaks_off_costs_nothing_whether_or_not_its_first_record_is_durable() {
    let cluster = Cluster::new("broken-off");
    let config = cluster.config("instance-1");
    let expect = |last, next| expect(&config, VOLUME, last, next).expect("a note");
    cluster.writer_epoch("instance-1", 3);
    expect(position(3, 500), position(4, 600));
    assert!(
        !cluster.take("instance-1", position(4, 600)).1,
        "there was no orderly end"
    );

    cluster.writer_epoch("instance-1", 3);
    cluster.end("instance-1", position(3, 500));
    expect(position(3, 500), position(4, 600));
    assert!(cluster.take("instance-1", position(3, 500)).1);
    expect(position(3, 500), position(5, 601));
    assert!(cluster.take("instance-1", position(5, 601)).1);
    expect(position(5, 601), position(6, 700));
    assert!(cluster.take("instance-1", position(5, 601)).1);
    assert!(!cluster.take("instance-1", position(5, 700)).1, "somebody wrote");
}

#[test]
fn after_a_crash_only_what_postgresql_does_not_know_stays() {
    let cluster = Cluster::new("crash");
    cluster.writer_epoch("instance-1", 3);
    assert_eq!(
        cluster.take("instance-1", position(3, 500)),
        (found(None, Some("3")), false)
    );
}

#[test]
fn it_does_not_matter_whose_directory_it_is() {
    let cluster = Cluster::new("failover");
    cluster.writer_epoch("instance-1", 3);
    cluster.writer_epoch("instance-2", 2);
    cluster.end("instance-1", position(3, 500));
    assert_eq!(
        cluster.take("instance-2", position(3, 500)),
        (found(Some("3"), Some("3")), true)
    );
    cluster.writer_epoch("instance-2", 4);
    // Killed; the next one finds both directories.
    cluster.writer_epoch("instance-1", 1);
    assert_eq!(
        cluster.take("instance-3", position(4, 600)),
        (found(None, Some("4")), false)
    );
}

#[test]
fn a_new_writer_removes_what_other_instances_left() {
    let cluster = Cluster::new("left");
    cluster.writer_epoch("instance-1", 3);
    cluster.writer_epoch("instance-2", 4);
    begin(&cluster.config("instance-2"), VOLUME, Epoch::from_raw(5)).expect("a note");
    let deadline = Instant::now() + LEAVING_LIMIT;
    while cluster.config("instance-1").data_directory().exists() {
        assert!(Instant::now() < deadline, "it stays");
        std::thread::sleep(PAUSE);
    }
    assert!(cluster.config("instance-2").data_directory().join(FILES[0]).exists());
}

#[test]
fn files_that_were_not_synced_count_until_the_machine_starts_again() {
    let cluster = Cluster::new("boot");
    let data = cluster.config("instance-1").data_directory();
    let write = |boot: Option<String>| {
        let end = End {
            lsn: 500,
            unlogged_lsn: 1234,
            boot,
            next: None,
            data_key: None,
        };
        let note = Note {
            volume: VOLUME.to_string(),
            epoch: 3,
            end: Some(end),
        };
        note.write(&data).expect("a note");
    };
    cluster.writer_epoch("instance-1", 3);
    write(boot());
    assert!(cluster.take("instance-1", position(3, 500)).1);
    write(Some("another".to_owned()));
    assert_eq!(
        cluster.take("instance-1", position(3, 500)),
        (found(None, Some("3")), false)
    );
}
