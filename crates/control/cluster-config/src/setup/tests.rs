//! Tests of a new directory.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::*;

fn layout(name: &str) -> Layout {
    let directory: PathBuf = std::env::temp_dir().join(format!("borealis-setup-{name}-{}", std::process::id()));
    Layout::new(directory)
}

#[test]
fn ports_are_chosen_within_the_given_ones_until_none_is_left() {
    let layout = layout("ports");
    let ports = Ports {
        first: 14_000,
        last: 14_099,
    };
    let mut cluster = create(&layout, 5433, Some(ports), &[], NewVolume::default(), None).expect("an empty directory");
    let chosen = ports::of(&cluster);
    assert!(
        chosen
            .iter()
            .all(|port| *port == 5433 || (14_000..14_100).contains(port))
    );
    let mut given = 0;
    let refusal = loop {
        match choose_metrics_address(&mut cluster, &given.to_string()) {
            Ok(_) => given += 1,
            Err(error) => break error,
        }
    };
    assert!((50..=93).contains(&given), "{given}: all that nobody listens on");
    assert!(refusal.to_string().contains("from 14000 to 14099"), "{refusal:#}");
    fs::remove_dir_all(layout.directory()).expect("it is ours");
}

#[test]
fn a_new_cluster_has_ports_of_its_own_and_secrets_that_only_its_user_reads() {
    let layout = layout("new");
    let cluster = create(&layout, 5433, None, &[], NewVolume::default(), None).expect("an empty directory");
    let all = ports::of(&cluster);
    assert_eq!(all.len(), 8, "six nodes, the writer, the endpoint");
    assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), all.len());
    for name in ["cluster", "password"] {
        let mode = fs::metadata(layout.secret_file(name))
            .expect("a secret")
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
    let again = Cluster::load(&layout).expect("what was stored");
    assert_eq!(again.cluster, cluster.cluster);
    fs::remove_dir_all(layout.directory()).expect("it is ours");
}

#[test]
fn a_storage_node_gets_the_next_number_and_leaves_nothing_behind() {
    let layout = layout("added");
    let mut cluster = create(&layout, 5433, None, &[], NewVolume::default(), None).expect("an empty directory");
    let mut add = || add_storage(&layout, &mut cluster, units::Zone::B, None).expect("a free port");
    assert_eq!((add().name.as_str(), add().zone.as_str()), ("storage-7", "b"));
    assert_eq!([add().name, add().name], ["storage-9", "storage-10"]);
    assert!(layout.config_file("storage-10").exists());
    remove_daemon(&layout, "storage", "storage-10").expect("ours");
    assert!(!layout.config_file("storage-10").exists());
    fs::remove_dir_all(layout.directory()).expect("it is ours");
}

#[test]
fn what_a_daemon_is_told_follows_from_the_directory_and_from_its_settings() {
    let layout = layout("told");
    let mut cluster = create(&layout, 5433, None, &[], NewVolume::default(), None).expect("an empty directory");
    let settings: ProxyConfig = configuration::read(&layout, "proxy").expect("settings");
    let changed = ProxyConfig {
        connections_max: 7,
        ..settings
    };
    configuration::store(&layout, "proxy", &changed).expect("stored");
    cluster.port = 5434;
    let told = configuration::of_proxy(&layout, &cluster).expect("readable");
    assert_eq!((told.connections_max, told.listen.as_str()), (7, "127.0.0.1:5434"));
    assert_eq!(
        told.handover_socket,
        Some(layout.directory().join(compute_postgresql::config::ENDPOINT_SOCKET))
    );
    let told = configuration::of_storage(&layout, &cluster, "storage-3").expect("readable");
    assert_eq!(told.listen, cluster.storage[2].address());
    assert_eq!(told.directory, layout.directory().join("storage/storage-3"));
    let told = configuration::of_instance(&layout, &cluster, "instance-1").expect("readable");
    assert_eq!((told.port, told.storage.len()), (cluster.instances[0].port, 6));
    // None of it stands in the files.
    let path = layout.directory().to_str().expect("a plain name");
    for name in ["storage-3", "instance-1", "proxy"] {
        let text = fs::read_to_string(layout.config_file(name)).expect("settings");
        assert!(!text.contains(path) && !text.contains("127.0.0.1:"), "{text}");
    }
    fs::remove_dir_all(layout.directory()).expect("it is ours");
}

#[test]
fn what_a_broken_off_up_left_is_made_anew_and_what_is_not_ours_is_refused() {
    let layout = layout("unfinished");
    let first = create(&layout, 5433, None, &[], NewVolume::default(), None).expect("an empty directory");
    fs::remove_file(layout.cluster_file()).expect("as if it broke off before the last step");
    let refused =
        create(&layout, 5433, None, &[], NewVolume::default(), None).expect_err("the mark is gone: it may be anything");
    assert!(refused.to_string().contains("is not empty"), "{refused}");
    fs::write(layout.directory().join(UNFINISHED), "").expect("the mark");
    let second = create(&layout, 5433, None, &[], NewVolume::default(), None).expect("it may begin again");
    assert_ne!(first.cluster, second.cluster);
    fs::remove_dir_all(layout.directory()).expect("it is ours");
}
