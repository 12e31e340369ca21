//! Hosts as directories that share a store in memory.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use cluster_records::events;
use cluster_records::network::Network;
use cluster_records::place::Place;
use metadata_store::{MemoryStore, Transaction};
use serde_json::{Value, json};

use super::*;

const SETTINGS: &str = "postgresql.conf";

struct Host {
    name: String,
    layout: Layout,
    cluster: Cluster,
}

impl Host {
    fn new(test: &str, number: usize) -> Result<Host> {
        let directory = std::env::temp_dir().join(format!("borealis-shared-{test}-{number}-{}", std::process::id()));
        fs::create_dir_all(&directory)?;
        let instance = json!({"identity": {"id": "i"}, "name": "instance-1", "port": 1, "retired": false});
        let cluster: Cluster = serde_json::from_value(json!({
            "format_version": 6, "cluster": "", "identity": {"id": "c"}, "port": 1,
            "storage": [], "instances": [instance], "stopped": [],
        }))?;
        let layout = Layout::new(directory);
        cluster.store(&layout)?;
        Ok(Host {
            name: format!("host-{number}"),
            layout,
            cluster,
        })
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.layout.directory().join(name);
        fs::create_dir_all(path.with_file_name(""))?;
        Ok(fs::write(path, text)?)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.layout.directory().join(name)).unwrap_or("absent".to_owned())
    }

    fn synchronize(&self, store: &dyn Store) -> Result<bool> {
        Exchange::new(
            store,
            &LocalFiles::of_hosts(&self.layout, self.name == FIRST_HOST),
            &self.name,
        )
        .run()?;
        Exchange::new(store, &LocalFiles::of_cluster(&self.layout, &self.cluster), &self.name).run()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        fs::remove_dir_all(self.layout.directory()).expect("the directory can be removed");
    }
}

fn store_with(put: Vec<(String, String)>) -> Result<MemoryStore> {
    let store = MemoryStore::default();
    records::commit(
        &store,
        &Transaction {
            put,
            ..Transaction::default()
        },
    )?;
    Ok(store)
}

fn copy_of(store: &MemoryStore) -> Result<MemoryStore> {
    store_with(
        records::read(store, "")?
            .into_iter()
            .map(|entry| (entry.key, entry.value))
            .collect(),
    )
}

fn in_turn(store: &MemoryStore, hosts: &[&Host]) -> Result<()> {
    for host in hosts {
        assert!(host.synchronize(store)?);
    }
    Ok(())
}

fn two_hosts(test: &str) -> Result<(MemoryStore, Host, Host)> {
    let store = store_with(vec![("desired/c/cluster/head".to_owned(), "{}".to_owned())])?;
    let (a, b) = (Host::new(test, 1)?, Host::new(test, 2)?);
    a.write(SETTINGS, "first")?;
    a.write("secrets/password", "secret")?;
    a.write("config/instance-1.json", "{}")?;
    a.write("config/proxy.json", r#"{"pooling": false}"#)?;
    b.write("config/proxy.json", "{}")?;
    assert!(!b.synchronize(&store)?, "a new host waits for the files");
    in_turn(&store, &[&a, &b])?;
    Ok((store, a, b))
}

#[test]
fn a_new_host_gets_all_files_and_then_nothing_is_written() -> Result<()> {
    let (store, a, b) = two_hosts("new")?;
    for name in [
        SETTINGS,
        "secrets/password",
        "config/instance-1.json",
        "config/proxy.json",
    ] {
        assert_eq!(b.read(name), a.read(name));
    }
    assert_eq!(
        b.layout.secret_file("password").metadata()?.permissions().mode() & 0o777,
        0o600
    );
    let revision = store.read("")?.revision;
    in_turn(&store, &[&a, &b])?;
    assert_eq!(store.read("")?.revision, revision);
    assert!(events::read(&store)?.is_empty());
    Ok(())
}

#[test]
fn included_files_travel_and_only_optional_files_are_deleted_everywhere() -> Result<()> {
    let (store, a, b) = two_hosts("include")?;
    let include = |host: &Host| format!("include_dir = '{}/conf.d'\n", host.layout.directory().display());
    b.write(SETTINGS, &include(&b))?;
    b.write("conf.d/one.conf", "work_mem = 1MB")?;
    in_turn(&store, &[&b, &a])?;
    assert_eq!(
        [a.read(SETTINGS), a.read("conf.d/one.conf")],
        [&include(&a), "work_mem = 1MB"]
    );
    fs::remove_file(a.layout.directory().join("conf.d/one.conf"))?;
    fs::remove_file(a.layout.secret_file("password"))?;
    in_turn(&store, &[&a, &b])?;
    assert_eq!(
        [b.read("conf.d/one.conf"), a.read("secrets/password")],
        ["absent", "secret"]
    );
    Ok(())
}

#[test]
fn a_returning_host_overwrites_nothing_and_its_own_edit_is_reported() -> Result<()> {
    let (store, a, b) = two_hosts("return")?;
    for number in 0..20 {
        a.write("secrets/password", &number.to_string())?;
        a.write(SETTINGS, "of a")?;
        a.synchronize(&store)?;
    }
    b.write(SETTINGS, "of b")?;
    in_turn(&store, &[&b, &b, &a])?;
    assert_eq!(
        [a.read(SETTINGS), b.read(SETTINGS), b.read("secrets/password")],
        ["of a", "of a", "19"]
    );
    assert_eq!(b.read("config/conflicts/postgresql.conf.2"), "of b");
    assert_eq!(events::read(&store)?.len(), 1);
    assert_eq!(Index::read(&store, HOSTS_SCOPE)?.problems["host-2"].len(), 1);
    fs::remove_dir_all(b.layout.directory().join("config/conflicts"))?;
    b.synchronize(&store)?;
    assert!(Index::read(&store, HOSTS_SCOPE)?.problems.is_empty());
    Ok(())
}

#[test]
fn a_store_that_went_back_in_time_gets_the_newest_version_of_any_host() -> Result<()> {
    let (store, a, b) = two_hosts("back")?;
    let old = copy_of(&store)?;
    a.write(SETTINGS, "second")?;
    in_turn(&store, &[&a, &b])?;
    a.write(SETTINGS, "third")?;
    a.synchronize(&store)?;
    in_turn(&old, &[&b, &a, &b])?;
    assert_eq!([a.read(SETTINGS), b.read(SETTINGS)], ["third"; 2]);
    assert!(events::read(&old)?.is_empty());
    Ok(())
}

#[test]
fn two_versions_with_one_number_are_a_conflict() -> Result<()> {
    let (store, a, b) = two_hosts("fork")?;
    let old = copy_of(&store)?;
    a.write(SETTINGS, "before the recovery")?;
    a.synchronize(&store)?;
    b.write(SETTINGS, "after the recovery")?;
    in_turn(&old, &[&b, &a])?;
    assert_eq!(a.read(SETTINGS), "after the recovery");
    assert_eq!(a.read("config/conflicts/postgresql.conf.2"), "before the recovery");
    Ok(())
}

#[test]
fn what_describes_one_host_stays_there() -> Result<()> {
    let (store, a, b) = two_hosts("own")?;
    a.write(
        "config/network.json",
        r#"{"listen": ["192.0.2.1"], "allow": ["192.0.2.0/24"]}"#,
    )?;
    let files = LocalFiles::of_cluster(&a.layout, &a.cluster);
    Exchange::new(&store, &files, &a.name).update(BACKUP_SETTINGS, |_| Ok(Some(br#"{"keep_seconds": 1}"#.to_vec())))?;
    in_turn(&store, &[&a, &b, &a])?;
    let next = Network::load_for_next_start(b.layout.directory())?;
    assert_eq!((next.listen.len(), next.allow.len()), (0, 1));
    let expected = json!({"place": Place::of(b.layout.directory())?, "value": {"keep_seconds": 1}});
    assert_eq!(serde_json::from_str::<Value>(&b.read(BACKUP_SETTINGS))?, expected);
    assert_eq!(Index::read(&store, "c")?.files[BACKUP_SETTINGS].number, 1);
    for name in [
        "/elsewhere",
        "../other",
        "tls/server.key",
        "tls/../bin/x",
        "secrets/cluster",
        "hosts.json",
    ] {
        assert!(!files.shares(name), "{name}");
    }
    Ok(())
}

#[test]
fn a_broken_or_oversized_file_is_reported_and_holds_no_other_back() -> Result<()> {
    let (store, a, b) = two_hosts("broken")?;
    a.write("config/proxy.json", "{")?;
    a.write("pg_ident.conf", &"#".repeat(record::CONTENTS_BYTES_MAX))?;
    a.write(SETTINGS, "second")?;
    in_turn(&store, &[&a, &b])?;
    assert_eq!(
        [b.read(SETTINGS), b.read("config/proxy.json")],
        ["second", r#"{"pooling": false}"#]
    );
    assert_eq!(Index::read(&store, "c")?.problems["host-1"].len(), 2);
    Ok(())
}

#[test]
fn a_later_instance_of_the_same_name_has_its_own_file() -> Result<()> {
    let (store, mut a, mut b) = two_hosts("instance")?;
    (a.cluster.generation, a.cluster.instances[0].identity.id) = (1, "later".to_owned());
    a.write("config/instance-1.json", "{ }")?;
    in_turn(&store, &[&a, &b])?;
    assert!(!Index::read(&store, "c")?.files.contains_key("config/instance-1.json#i"));
    b.cluster = a.cluster.clone();
    b.synchronize(&store)?;
    assert_eq!(b.read("config/instance-1.json"), "{ }");
    Ok(())
}
