//! Several clusters in one store, and the volumes of each.

use super::{folder, make_volume, with_server};
use crate::message::{Abandonment, Backtrack};
use crate::{ABANDONED_VOLUMES_MAX, Client, ControlError};

const LEAVING: Option<Abandonment> = Some(Abandonment {
    at_us: 1,
    end: 2,
    to: 3,
});

fn order() -> Backtrack {
    Backtrack {
        number: 0,
        volume: "first".to_owned(),
        epoch: 1,
        lsn: 3,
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

        assert!(first.remove_cluster().await.is_err());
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
