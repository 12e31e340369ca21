//! Several control processes with real etcd members. Symbolic links stand in for the gateways, and a thread for each agent.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::secrets::{MARKER, files_with_marker, reencrypt, set_key};
use super::suite::{check, put, transaction};
use super::{Folder, folder, heartbeat};
use crate::etcd::EtcdStore;
use crate::etcd::api::Api;
use crate::replication::maintenance::import;
use crate::{
    Backend, Client, Connection, ControlConfig, ControlError, Files, Incarnation, LocalMember, MemoryStore, Outcome,
    Peer, RedbStore, Site, Snapshot, Store, StoreError, Topology, Transaction, etcd_program,
};

const PATIENCE: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[track_caller]
fn wait_for(mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < PATIENCE, "the condition never held");
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(future)
}

struct Etcd(Child);

impl Etcd {
    fn start(directory: &Path, member: &LocalMember, arguments: &[&str]) -> Etcd {
        let mut command = Command::new(etcd_program().expect("the package etcd-server is installed"));
        command
            .args(member.arguments())
            .args(arguments)
            .env_clear()
            .current_dir(directory);
        Etcd(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }

    fn alone(folder: &Folder, arguments: &[&str]) -> (Etcd, EtcdStore) {
        let member = LocalMember {
            incarnation: Incarnation(1),
            host: name(1),
            added_as: None,
            started_as: None,
            initial_hosts: vec![name(1)],
        };
        let etcd = Etcd::start(&folder.0, &member, arguments);
        let store = EtcdStore::new(Api::new(folder.0.join("client:0")), member.incarnation);
        wait_for(|| store.view(Duration::ZERO).read("").is_ok());
        (etcd, store)
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// Gives each call its own view, as the control process does, and waits out the timeouts of a busy machine first.
struct Requests<'a>(&'a EtcdStore);

impl Requests<'_> {
    fn view(&self) -> impl Store {
        let view = self.0.view(Duration::ZERO);
        wait_for(|| view.read("header").is_ok());
        view
    }
}

impl Store for Requests<'_> {
    fn read(&self, prefix: &str) -> Result<Snapshot, StoreError> {
        self.view().read(prefix)
    }

    fn commit(&self, transaction: &Transaction) -> Result<Outcome, StoreError> {
        self.view().commit(transaction)
    }

    fn wait(&self, prefix: &str, after: u64, timeout: Duration) -> Result<bool, StoreError> {
        self.view().wait(prefix, after, timeout)
    }
}

#[test]
fn the_watch_brings_commits_without_a_read_and_outlasts_a_restart() {
    let folder = folder("watch");
    let watching = EtcdStore::new(Api::new(folder.0.join("client:0")), Incarnation(1)).watched();
    for value in ["before", "after"] {
        let (_etcd, other) = Etcd::alone(&folder, &[]);
        for key in ["first", "second"] {
            put(&Requests(&other), key, value);
            wait_for(|| {
                watching
                    .cached()
                    .read(key)
                    .unwrap()
                    .entries
                    .iter()
                    .any(|entry| entry.value == value)
            });
        }
        std::fs::remove_file(folder.0.join("client:0")).unwrap();
    }
    wait_for(|| watching.recent().read("").is_err());
}

#[test]
fn the_etcd_store_keeps_the_contract() {
    let folder = folder("suite-etcd");
    let (_etcd, store) = Etcd::alone(&folder, &[]);
    check(&Requests(&store));
    assert!(
        Requests(&store).read("").unwrap() == store.read_local().unwrap(),
        "the copy in memory is exact"
    );
}

#[test]
fn a_repeated_import_overwrites_nothing_and_a_full_member_recovers() {
    let folder = folder("import");
    let (_etcd, etcd) = Etcd::alone(&folder, &["--quota-backend-bytes=1000000"]);
    let (source, store) = (MemoryStore::default(), Requests(&etcd));
    for number in 0..300 {
        put(&source, &format!("key/{number:03}"), "old");
    }
    wait_for(|| import(&etcd, source.read("").unwrap()).is_ok());
    assert_eq!(store.read("key/").unwrap().entries.len(), 300);
    put(&store, "key/000", "new");
    wait_for(|| import(&etcd, source.read("").unwrap()).is_ok());
    assert_eq!(store.read("key/000").unwrap().entries[0].value, "new");

    let large = transaction(&[], &[("large", &"x".repeat(100_000))], &[]);
    wait_for(|| store.commit(&large).is_err() && etcd.api.status().is_ok_and(|status| status.is_over_quota));
    wait_for(|| {
        etcd.api
            .status()
            .and_then(|status| etcd.api.reclaim_space(&status))
            .is_ok()
    });
    wait_for(|| store.commit(&large).is_ok());
}

fn name(number: usize) -> String {
    format!("host-{number}")
}

struct Network {
    folder: Folder,
    topology: Arc<Mutex<Topology>>,
}

/// A running host.
struct Running(watch::Sender<bool>, Vec<JoinHandle<()>>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.send_replace(true);
        self.1.drain(..).for_each(|thread| thread.join().unwrap());
    }
}

impl Network {
    fn new(name: &str) -> Network {
        Network {
            folder: folder(name),
            topology: Arc::default(),
        }
    }

    fn path(&self, number: usize, file: &str) -> PathBuf {
        self.folder.0.join(name(number)).join(file)
    }

    fn store(&self, number: usize) -> Connection {
        Connection::without_file(&self.path(number, "control.sock"))
    }

    fn join(&self, number: usize, zone: &str) -> Running {
        std::fs::create_dir(self.path(number, "")).unwrap();
        for other in (1..=4).filter(|other| *other != number) {
            let socket = format!("{}:2380", name(other));
            std::os::unix::fs::symlink(self.path(other, &socket), self.path(number, &socket)).unwrap();
        }
        if number == 1 {
            put(
                &RedbStore::open(&self.path(1, "metadata.redb")).unwrap(),
                "key",
                "first",
            );
        }
        let peer = Peer {
            zone: zone.to_owned(),
            is_draining: false,
            socket: self.path(number, "control.sock"),
        };
        self.topology.lock().unwrap().hosts.insert(name(number), peer);
        self.start(number)
    }

    fn start(&self, number: usize) -> Running {
        let files = Files {
            redb: self.path(number, "metadata.redb"),
            etcd: self.path(number, ""),
        };
        let (stop, stopping) = watch::channel(false);
        let (topology, socket) = (self.topology.clone(), self.path(number, "control.sock"));
        let supervised = (files.clone(), stopping.clone());
        let agent = std::thread::spawn(move || supervise(&supervised.0, &supervised.1));
        let control = std::thread::spawn(move || {
            let topology = Box::new(move || {
                Ok(Some(Topology {
                    own: name(number),
                    ..topology.lock().unwrap().clone()
                }))
            });
            block_on(crate::run(
                Site { files, topology },
                &socket,
                ControlConfig::default(),
                None,
                stopping,
            ))
            .unwrap();
        });
        Running(stop, vec![agent, control])
    }

    #[track_caller]
    fn wait_for_voters(&self, numbers: [usize; 3]) {
        wait_for(|| {
            self.store(numbers[0]).status().is_ok_and(|status| {
                let is_settled = status
                    .members
                    .iter()
                    .all(|member| member.is_voter && member.is_reachable);
                is_settled
                    && status.leader.is_some()
                    && status
                        .members
                        .into_iter()
                        .map(|member| member.host)
                        .eq(numbers.map(name))
            })
        });
    }

    #[track_caller]
    fn write(&self, number: usize, value: &str) {
        wait_for(|| {
            self.store(number)
                .commit(&transaction(&[], &[("key", value)], &[]))
                .is_ok()
        });
    }

    /// The first answer must be right.
    #[track_caller]
    fn expect(&self, number: usize, value: &str) {
        wait_for(|| {
            self.store(number)
                .read("key")
                .map(|found| assert_eq!(found.entries[0].value, value))
                .is_ok()
        });
    }
}

fn supervise(files: &Files, stopping: &watch::Receiver<bool>) {
    let mut running: Option<(String, Etcd)> = None;
    while !*stopping.borrow() {
        let member = files.member().unwrap();
        let wanted = member.as_ref().map(LocalMember::data_directory);
        running.take_if(|(data, etcd)| wanted.as_ref() != Some(data) || etcd.0.try_wait().unwrap().is_some());
        if running.is_none() {
            files.clean_up_for(member.as_ref()).unwrap();
            running = wanted.zip(member.map(|member| Etcd::start(&files.etcd, &member, &[])));
        }
        std::thread::sleep(4 * POLL_INTERVAL);
    }
}

#[test]
fn a_second_host_forwards_and_keeps_a_snapshot() {
    let network = Network::new("forward");
    let (first, _second) = (network.join(1, "a"), network.join(2, "b"));
    network.write(2, "second");
    network.expect(1, "second");
    wait_for(|| {
        network
            .store(2)
            .export()
            .unwrap()
            .is_some_and(|content| content.entries[0].value == "second")
    });
    drop(first);
    assert!(network.store(2).read("").unwrap_err().is_unavailable());
    let writer = block_on(Client::new(&network.path(2, "control.sock")).writer());
    assert!(matches!(writer, Err(ControlError::Unreachable { .. })));
    assert!(!network.path(2, "metadata.redb").exists());
}

#[test]
fn the_store_moves_to_etcd_and_its_members_follow_the_hosts() {
    let network = Network::new("move");
    let (first, _second, third) = (network.join(1, "a"), network.join(2, "b"), network.join(3, "c"));
    network.wait_for_voters([1, 2, 3]);
    network.expect(3, "first");
    assert!(!network.path(1, "metadata.redb").exists());
    for revision in 1..=3 {
        let stale = transaction(&[("key", revision)], &[("key", "stale")], &[]);
        wait_for(|| {
            network
                .store(2)
                .commit(&stale)
                .map(|outcome| assert_eq!(outcome, Outcome::Refused))
                .is_ok()
        });
    }
    let client = |number| Client::new(&network.path(number, "control.sock"));
    wait_for(|| {
        let roster = block_on(client(2).heartbeat(heartbeat(1))).and_then(|()| block_on(client(3).storage()));
        roster.is_ok_and(|roster| roster.nodes[0].is_alive)
    });

    let _fourth = network.join(4, "a");
    network
        .topology
        .lock()
        .unwrap()
        .hosts
        .get_mut("host-1")
        .unwrap()
        .is_draining = true;
    network.wait_for_voters([2, 3, 4]);
    network.write(1, "drained");
    drop((first, third));
    network.expect(4, "drained");
}

#[test]
fn members_that_return_after_a_recovery_join_the_new_store() {
    let network = Network::new("return");
    let (first, second, _third) = (network.join(1, "a"), network.join(2, "b"), network.join(3, "c"));
    network.wait_for_voters([1, 2, 3]);
    network.expect(3, "first");
    drop((first, second));
    let survivor = network.store(3);
    wait_for(|| !survivor.status().unwrap().is_available);
    assert!(survivor.read("").unwrap_err().is_unavailable());
    wait_for(|| {
        survivor
            .export()
            .is_ok_and(|content| content.is_some_and(|content| content.get("key").is_some()))
    });

    let incarnation = survivor.status().unwrap().incarnation.recovered_on("host-3");
    survivor
        .install(incarnation, vec![("key".to_owned(), "recovered".to_owned())])
        .unwrap();
    assert_eq!(survivor.status().unwrap().backend, Backend::Redb);
    assert!(survivor.install(incarnation, Vec::new()).is_err());
    let _returned = (network.start(1), network.start(2));
    network.expect(1, "recovered");
    network.wait_for_voters([1, 2, 3]);
    network.expect(2, "recovered");
}

#[test]
#[ignore = "etcd deletes WAL files only every 30 seconds"]
fn no_member_keeps_a_value_from_before_its_encryption() {
    let (network, keys) = (Network::new("purge"), encryption::KeySet::generate([]));
    let hosts = [(1, "a"), (2, "b"), (3, "c")].map(|(number, zone)| network.join(number, zone));
    network.write(1, MARKER);
    network.wait_for_voters([1, 2, 3]);
    let stored = network.store(1).raw();
    stored.provide_keys(Ok(Some(&keys))).unwrap();
    set_key(&stored, Some(keys.active.id()));
    let revision = reencrypt(&stored, &keys);
    assert!(3 <= files_with_marker(&network.folder.0).len());
    wait_for(|| [1, 2, 3].map(|number| matches!(network.store(number).purge(revision), Ok(None))) == [true; 3]);
    drop(hosts);
    assert_eq!(files_with_marker(&network.folder.0), [] as [PathBuf; 0]);
    let _hosts = [1, 2, 3].map(|number| network.start(number));
    network.expect(3, MARKER);
}
