//! What a node keeps when it is started again.

use super::*;

#[tokio::test]
async fn what_was_acknowledged_and_promised_is_there_after_a_restart() {
    let folder = Folder::new("restart");
    let config = config(&folder.0, 1, &free_address().await);
    let node = Running::start(config.clone());
    let mut caller = Caller::connect(&config).await;
    assert_eq!(caller.ask(create(1, &[])).await, Response::SegmentCreated);
    assert_eq!(
        caller.ask(append(1, 10, Position::ZERO, Position::ZERO)).await,
        appended(1, 10)
    );
    assert_eq!(
        caller.ask(append(1, 20, position(10), Position::ZERO)).await,
        appended(1, 20)
    );
    let promise = Request::Promise {
        segment: segment(1),
        epoch: Epoch::from_raw(2),
        path: first_path(),
        above: Position::ZERO,
    };
    let promised = caller.ask(promise.clone()).await;
    assert!(
        matches!(&promised, Response::Promised(promised) if promised.held.len() == 2),
        "{promised:?}"
    );
    let second = Running::start(config.clone());
    assert!(second.end().is_err(), "a second process in the same directory");
    drop(caller);
    node.end().unwrap();

    let node = Running::start(config.clone());
    let mut caller = Caller::connect(&config).await;
    assert_eq!(caller.ask(promise).await, promised);
    let fenced = caller.ask(append(1, 30, position(20), Position::ZERO)).await;
    assert!(
        matches!(fenced, Response::Refused(Refusal::StaleEpoch { .. })),
        "{fenced:?}"
    );
    let Response::Pages(pages) = caller.ask(read(1, 20)).await else {
        panic!("no page");
    };
    assert_eq!(pages[0].bytes()[0], 20);
    let Response::FlushHeader { end, marks, .. } = caller
        .ask(Request::ReadFlushHeader {
            segment: segment(1),
            epoch: Epoch::from_raw(1),
            at: Lsn::from_raw(15),
        })
        .await
    else {
        panic!("no flush header");
    };
    assert_eq!((end, &marks[..]), (position(10), &b"marks"[..]));
    node.end().unwrap();
}
