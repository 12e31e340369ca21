//! Several clusters in one store, and the volumes of each.

use super::{folder, heartbeat, make_volume, with_configured_server, with_server};
use crate::cluster::{Cluster, NextDescriptor, Rejection, skip_epochs};
use crate::message::{Abandonment, Backtrack, DesiredNodeState};
use crate::{
    ABANDONED_VOLUMES_MAX, Client, ControlConfig, ControlError, MemoryStore, Outcome, RedbStore, Store, Transaction,
};

const LEAVING: Option<Abandonment> = Some(Abandonment {
    at_us: 1,
    end: 2,
    to: 3,
    is_superseded: false,
    upgrade_epoch: None,
});

fn order() -> Backtrack {
    Backtrack {
        number: 0,
        volume: "first".to_owned(),
        epoch: 1,
        lsn: 3,
        upgrade_to: None,
    }
}

async fn discarded(client: &Client) -> Vec<String> {
    let discarded = client.discarded().await.expect("an answer");
    discarded.into_iter().map(|volume| volume.descriptor).collect()
}

async fn plan(client: &Client, plan: &str) -> u64 {
    let epoch = client.take_epoch().await.expect("an epoch").epoch;
    client
        .plan_fork(epoch, plan.to_owned())
        .await
        .expect("it holds the epoch");
    epoch
}

/// protocol.md, hole 30.
#[tokio::test]
async fn hole_30_clusters_share_the_counter_of_epochs_and_nothing_else() {
    with_server(&folder("counter"), async |first: Client| {
        make_volume(&first).await;
        let other = first.clone().of_cluster(Some("a1".to_owned()));
        assert!(other.take_epoch().await.is_err(), "it does not exist yet");
        other.add_cluster().await.expect("a new cluster");
        assert_eq!(plan(&other, "planned").await, 2);
        other
            .adopt_fork(2, "clone".to_owned(), None)
            .await
            .expect("its first volume");

        let before = first.read().await.expect("its volume");
        let swapped = first.compare_and_swap(1, before.revision, "changed".to_owned()).await;
        swapped.expect("the first cluster's holder is not fenced");
        assert_eq!(first.take_epoch().await.expect("an epoch").epoch, 3);
        first.skip_epochs(40).await.expect("for a restore");
        assert_eq!(plan(&other, "broke off").await, 41);

        other.remove_cluster().await.expect("it goes");
        assert_eq!(discarded(&first).await, ["clone", "broke off"]);
        assert!(
            other.take_epoch().await.is_err(),
            "an instance that is late makes no entries"
        );
        assert_eq!(
            first.read().await.expect("its volume").descriptor.as_deref(),
            Some("changed")
        );
    })
    .await;
}

#[tokio::test]
async fn an_order_outlives_the_process_and_is_fulfilled_once_by_the_holder() {
    let folder = folder("order");
    let late = with_server(&folder, async |client: Client| {
        make_volume(&client).await;
        client.order_backtrack(order()).await.expect("the first order");
        assert!(matches!(
            client.order_backtrack(order()).await,
            Err(ControlError::Refused(_))
        ));
        plan(&client, "broke off").await
    })
    .await;
    with_server(&folder, async |client: Client| {
        assert!(client.storage().await.expect("the roster").backtrack.is_some());
        let epoch = plan(&client, "planned").await;
        assert!(client.adopt_fork(late, "late".to_owned(), LEAVING).await.is_err());
        assert!(client.abandon_fork(late, "late".to_owned()).await.is_err());
        assert!(
            client.adopt_fork(epoch, "second".to_owned(), None).await.is_err(),
            "the first would be forgotten"
        );
        client
            .adopt_fork(epoch, "second".to_owned(), LEAVING)
            .await
            .expect("it holds the epoch");
        assert!(
            client.adopt_fork(epoch, "second".to_owned(), LEAVING).await.is_err(),
            "once"
        );
        let histories = client.histories().await.expect("its volumes");
        assert_eq!(
            (histories.present.descriptor.as_deref(), histories.present.backtrack),
            (Some("second"), None)
        );
        assert_eq!(histories.left[0].descriptor, "first");
        assert_eq!(discarded(&client).await, ["broke off"]);
        let change = async |before: &str, next: &str| {
            let changed = client.change_left(histories.left[0].number, before.to_owned(), next.to_owned());
            changed.await.is_ok()
        };
        assert!(change("first", "moved").await && !change("first", "stale").await && change("moved", "first").await);

        client.order_backtrack(order()).await.expect("the next order");
        assert!(!change("first", "moved").await, "the order has read of its copies");
        assert!(
            client.discard_left(histories.left[0].number).await.is_err(),
            "the order needs it"
        );
        client
            .abandon_fork(epoch, "too few".to_owned())
            .await
            .expect("a refusal");
        assert_eq!(
            client.histories().await.expect("its volumes").refusal.as_deref(),
            Some("too few")
        );
        for number in 0..ABANDONED_VOLUMES_MAX {
            let epoch = plan(&client, "planned").await;
            client
                .adopt_fork(epoch, number.to_string(), LEAVING)
                .await
                .expect("one more");
        }
        assert_eq!(discarded(&client).await, ["broke off", "first"]);
    })
    .await;
}

async fn desired_states(client: &Client) -> Vec<DesiredNodeState> {
    let roster = client.storage().await.expect("the roster");
    roster.nodes.into_iter().map(|node| node.wish).collect()
}

fn replace(segment: &str) -> DesiredNodeState {
    DesiredNodeState::Replace(vec![segment.to_owned()])
}

#[tokio::test]
async fn replacements_belong_to_one_cluster_and_draining_to_all() {
    with_server(&folder("desired"), async |main: Client| {
        let other = main.clone().of_cluster(Some("a1".to_owned()));
        other.add_cluster().await.unwrap();
        main.heartbeat(heartbeat(1)).await.unwrap();
        let set = async |client: &Client, state| client.wish("storage-1".to_owned(), state).await.unwrap();
        let both = async || [desired_states(&main).await, desired_states(&other).await].concat();
        set(&main, replace("x")).await;
        assert_eq!(both().await, [replace("x"), DesiredNodeState::Keep]);
        set(&other, DesiredNodeState::Drain).await;
        set(&other, replace("y")).await;
        assert_eq!(both().await, [DesiredNodeState::Drain, DesiredNodeState::Drain]);
        set(&main, DesiredNodeState::Keep).await;
        assert_eq!(both().await, [DesiredNodeState::Keep, replace("y")]);

        let many = DesiredNodeState::Replace((0..13_108).map(|number| format!("{number:032x}")).collect());
        set(&main, many.clone()).await;
        assert_eq!(both().await, [many, replace("y")]);
        set(&main, replace("z")).await;
        assert_eq!(both().await, [replace("z"), replace("y")]);
        main.forget_storage("storage-1".to_owned()).await.unwrap();
        main.heartbeat(heartbeat(1)).await.unwrap();
        assert_eq!(both().await, [DesiredNodeState::Keep, DesiredNodeState::Keep]);
    })
    .await;
}

#[tokio::test]
async fn the_main_cluster_can_be_removed_and_the_storage_nodes_remain() {
    let folder = folder("main");
    with_server(&folder, async |main: Client| {
        make_volume(&main).await;
        let by_key = main.clone().of_cluster(Some("main".to_owned()));
        assert_eq!(by_key.read().await.unwrap(), main.read().await.unwrap());
        main.heartbeat(heartbeat(1)).await.unwrap();
        main.wish("storage-1".to_owned(), replace("x")).await.unwrap();
        for _ in 0..2 {
            main.remove_cluster().await.unwrap();
        }
    })
    .await;
    with_server(&folder, async |main: Client| {
        for late in [
            main.read().await.map(drop),
            main.take_epoch().await.map(drop),
            main.set_writer("old", "127.0.0.1:1", None).await,
            main.wish("storage-1".to_owned(), replace("x")).await,
        ] {
            assert!(matches!(&late, Err(ControlError::Failed(why)) if why.contains("no cluster")));
        }
        assert_eq!(discarded(&main).await, ["first"]);
        main.forget_discarded(main.discarded().await.unwrap()[0].number)
            .await
            .unwrap();
        main.heartbeat(heartbeat(2)).await.unwrap();
        main.forget_storage("storage-2".to_owned()).await.unwrap();
        for state in [DesiredNodeState::Drain, DesiredNodeState::Keep] {
            main.wish("storage-1".to_owned(), state.clone()).await.unwrap();
            assert_eq!(desired_states(&main).await, [state]);
        }
        main.skip_epochs(40).await.unwrap();
    })
    .await;
    let entries = RedbStore::open(&folder.file()).unwrap().read("").unwrap().entries;
    let keys = entries.iter().map(|entry| entry.key.as_str());
    let keys: Vec<&str> = keys.filter(|key| !key.starts_with("counters/")).collect();
    assert_eq!(keys, ["clusters/main/removed", "nodes/storage-1"]);
    with_server(&folder, async |main: Client| {
        main.add_cluster().await.unwrap();
        let taken = main.take_epoch().await.unwrap();
        assert_eq!((taken.epoch, taken.descriptor), (41, None));
    })
    .await;
}

#[tokio::test]
async fn the_writer_gets_its_current_address_at_start() {
    let folder = folder("address");
    let claim = async |main: Client| main.set_writer("instance-1", "127.0.0.1:1", None).await.unwrap();
    with_server(&folder, claim).await;
    let config = ControlConfig {
        instances: [("instance-1".to_owned(), "127.0.0.1:2".to_owned())].into(),
        ..ControlConfig::default()
    };
    let writer = with_configured_server(&folder, config, crate::SILENCE_MAX, async |main: Client| {
        main.writer().await.unwrap()
    });
    assert_eq!(writer.await.unwrap().address, "127.0.0.1:2");
}

#[test]
fn a_region_takes_only_epochs_of_its_share() {
    let store = MemoryStore::default();
    let set_share = |index: u64, count: u64| {
        let header = format!(r#"{{"epoch_share": {{"index": {index}, "count": {count}}}}}"#);
        let transaction = Transaction {
            put: vec![("header".to_owned(), header)],
            ..Transaction::default()
        };
        store.commit(&transaction).unwrap();
    };
    let take = || {
        Cluster::main(&store)
            .take_epoch(None, None)
            .map(|volume| volume.epoch)
            .ok()
    };
    assert_eq!([take(), take()], [Some(1), Some(2)]);
    set_share(3, 8);
    assert_eq!([take(), take()], [Some(3), Some(11)]);
    skip_epochs(&store, 20).unwrap();
    assert_eq!(take(), Some(27));
    set_share(0, 0);
    assert_eq!(take(), None);
}

/// Several control processes will share one store, so the rules must hold without a common lock.
#[test]
fn concurrent_writers_get_distinct_epochs_and_lose_no_swap() {
    let store = MemoryStore::default();
    let cluster = || Cluster::main(&store);
    cluster().create(0, r#"{"groups": []}"#).unwrap();
    let contend = || {
        let (mut epochs, mut swaps_count) = (Vec::new(), 0);
        while swaps_count < 20 {
            let swapped = cluster().take_epoch(None, None).and_then(|volume| {
                epochs.push(volume.epoch);
                let next = volume.descriptor.unwrap().replace(']', "7,]");
                cluster().compare_and_swap(volume.epoch, volume.revision, NextDescriptor::Text(&next))
            });
            match swapped {
                Ok(_) => swaps_count += 1,
                Err(Rejection::Conflict | Rejection::Store(crate::StoreError::Contended)) => {}
                Err(other) => panic!("{other}"),
            }
        }
        epochs
    };
    let mut epochs = std::thread::scope(|scope| {
        let threads = [(); 4].map(|()| scope.spawn(contend));
        threads.map(|thread| thread.join().unwrap()).concat()
    });
    epochs.sort_unstable();
    assert!(epochs.iter().copied().eq(1..=epochs.len() as u64));
    assert_eq!(cluster().read().unwrap().descriptor.unwrap().matches('7').count(), 80);
}

#[tokio::test]
async fn the_progress_of_a_fork_outlives_its_epoch_but_not_its_plan() {
    with_server(&folder("progress"), async |client: Client| {
        let epoch = plan(&client, "seed").await;
        let reserved = client.reserve_epoch().await.expect("an epoch");
        client
            .set_fork_progress(epoch, "half".to_owned())
            .await
            .expect("a reservation fences no holder");
        assert!(epoch < reserved && reserved < client.take_epoch().await.expect("an epoch").epoch);
        client
            .set_fork_progress(epoch, "late".to_owned())
            .await
            .expect_err("it is fenced");
        assert_eq!(
            client.unfinished_fork().await.expect("an answer"),
            Some(("seed".to_owned(), "half".to_owned()))
        );
        plan(&client, "another").await;
        assert_eq!(client.unfinished_fork().await.expect("an answer"), None);
    })
    .await;
}

#[tokio::test]
async fn the_global_record_follows_its_revision_the_epoch_and_the_cluster() {
    with_server(&folder("global"), async |client| {
        let swap = async |revision, epoch| client.swap_global_record(revision, epoch, Some("{}".to_owned())).await;
        let epoch = client.take_epoch().await.expect("an epoch").epoch;
        let Ok(Outcome::Committed { revision }) = swap(0, Some(epoch)).await else {
            panic!("the holder of the epoch changes the record");
        };
        assert!(matches!(swap(0, None).await, Ok(Outcome::Refused)));
        client.take_epoch().await.expect("an epoch");
        assert!(matches!(
            swap(revision, Some(epoch)).await,
            Err(ControlError::Refused(_))
        ));
        assert_eq!(
            client.storage().await.expect("a roster").global_revision,
            Some(revision)
        );
        client.remove_cluster().await.expect("it is removed");
        assert_eq!(client.global_record().await.expect("an answer"), None);
    })
    .await;
}
