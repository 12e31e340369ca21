//! What the broker asks the storage nodes for.

use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::*;
use crate::fake_node::{DURABLE, FORK, Node, copy, on_one_thread, source};
use crate::remote::Remote;

/// A broker over one node, which reports the first block and the needed LSN of each request. The fork has a hundred blocks.
async fn broker() -> (Connection, UnboundedReceiver<(u32, Lsn)>) {
    let (tell, mut asked) = unbounded_channel();
    let (source, _) = source(&[copy("storage-1", Node::Tells(tell)).await], Duration::from_secs(10));
    let state = source.state();
    state
        .catalog
        .write()
        .set_fork(FORK, Some(100), Lsn::ZERO, &mut Vec::new());
    let connection = Connection {
        broker: Broker::new(&source, Remote::channel().0, 64, |lsn| lsn),
        thread: ReadThread::new(state),
    };
    // This waits until the thread's own link is connected.
    let first = connection.source().read(FORK.page(50), 1, Lsn::ZERO).await;
    assert!(first.is_ok() && asked.recv().await.is_some());
    (connection, asked)
}

#[test]
fn what_is_read_ahead_comes_from_a_copy_that_has_all_log() {
    on_one_thread(async {
        let (broker, mut asked) = broker().await;
        let page = broker.page(FORK.page(0), Lsn::from_raw(300), 8).await;
        page.expect("the node answers");
        let mut both = [asked.recv().await.unwrap(), asked.recv().await.unwrap()];
        both.sort_unstable();
        assert_eq!(both, [(0, Lsn::from_raw(300)), (1, DURABLE)]);
    });
}

#[test]
fn scattered_pages_take_one_request_and_one_answer() {
    on_one_thread(async {
        let ((broker, mut asked), mut announced) = (broker().await, Announced::default());
        for (block, count) in [(70, 1), (3, 2), (99, 5), (100, 1), (40, 1)] {
            broker.note_announced(FORK.page(block), count, &mut announced);
        }
        broker.read_announced(&mut announced);
        let given = broker.pages(FORK.page(70), Lsn::ZERO, (1, 16), &mut announced.expected);
        let given = given.await.expect("the node answers");
        assert_eq!((given.blocks, given.complete), (vec![70, 3, 4, 99, 40], DURABLE));
        assert_eq!(asked.try_recv(), Ok((3, DURABLE)));
        assert!(asked.is_empty());
    });
}
