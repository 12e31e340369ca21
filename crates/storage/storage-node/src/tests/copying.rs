//! Copies that take from the layers of other nodes what no journal has any more.

use super::*;

/// Flushes, and the log of each: more than a journal keeps.
const FLUSHES: u64 = 200;
const STEP: u64 = 32 << 10;

/// Tells a copy that all of its log is durable, and waits until its journal, which is longer than it may be, lacks the beginning.
async fn forget_journal(copy: u8, caller: &mut Caller, end: u64) {
    let announce = Request::Announce {
        segment: segment(copy),
        epoch: Epoch::from_raw(1),
        durable: position(end),
        floor: position(end),
        all_complete: Position::ZERO,
        on_every_full: Position::ZERO,
    };
    assert!(matches!(caller.ask(announce).await, Response::Announced { .. }));
    let fetch = Request::FetchBatches {
        segment: segment(copy),
        path: first_path(),
        after: Position::ZERO,
        through: position(end),
        bytes_max: 1,
    };
    let began = Instant::now();
    while !matches!(
        caller.ask(fetch.clone()).await,
        Response::Refused(Refusal::LogCollected { .. })
    ) {
        assert!(began.elapsed() < SOON, "the journal is never given up");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// A segment that is born after its peers forgot the log, and one that slept while they did.
#[tokio::test]
async fn a_new_copy_and_one_that_slept_get_from_layers_what_no_journal_has() {
    let folder = Folder::new("copies");
    let (configs, members) = some_nodes(&folder.0, 5).await;
    let old = &members[..4];
    let mut nodes: Vec<Running> = configs.iter().cloned().map(Running::start).collect();
    let mut callers = Vec::new();
    for (copy, config) in (1..).zip(&configs[..4]) {
        let mut caller = Caller::connect(config).await;
        assert_eq!(caller.ask(create(copy, old)).await, Response::SegmentCreated);
        assert_eq!(
            caller.ask(append(copy, STEP, Position::ZERO, Position::ZERO)).await,
            appended(copy, STEP)
        );
        callers.push(caller);
    }
    // The fourth sleeps.
    callers.pop();
    nodes.remove(3).end().unwrap();
    let end = STEP * FLUSHES;
    let mut callers = append_long(callers, STEP, FLUSHES).await;
    for (copy, caller) in (1..).zip(&mut callers) {
        forget_journal(copy, caller, end).await;
    }

    nodes.push(Running::start(configs[3].clone()));
    let mut slept = Caller::connect(&configs[3]).await;
    let mut new = Caller::connect(&configs[4]).await;
    let mut request = create(5, &members);
    if let Request::CreateSegment { copy_from, .. } = &mut request {
        *copy_from = old.to_vec();
    }
    assert_eq!(new.ask(request.clone()).await, Response::SegmentCreated);
    assert_eq!(new.ask(request).await, Response::SegmentCreated, "asked twice");
    let status = status_of(&mut new).await;
    assert!(status.copying || status.complete == position(end), "{status:?}");
    // Nobody tells either of them anything: they ask their peers.
    for (copy, caller) in [(4, &mut slept), (5, &mut new)] {
        let began = Instant::now();
        loop {
            let status = status_of(caller).await;
            if status.health() == SegmentHealth::Complete && status.complete == position(end) {
                break;
            }
            assert!(status.vouches && began.elapsed() < SOON, "{status:?}");
            assert!(!status.copying || status.complete == Position::ZERO, "{status:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        // What it is complete up to is told before that is synced; no page is given before.
        let page = loop {
            match caller.ask(read(copy, end)).await {
                Response::Pages(mut pages) => break pages.remove(0),
                Response::Refused(Refusal::NotComplete { .. }) if began.elapsed() < SOON => {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(page.bytes()[0], (end % 251) as u8);
    }
    // The copy whose place was taken goes.
    let remove = Request::RemoveSegment {
        segment: segment(4),
        epoch: Epoch::from_raw(1),
    };
    assert_eq!(slept.ask(remove.clone()).await, Response::SegmentRemoved);
    assert_eq!(slept.ask(remove).await, Response::SegmentRemoved, "asked twice");
    assert!(matches!(
        slept.ask(read(4, end)).await,
        Response::Refused(Refusal::UnknownSegment { .. })
    ));
    for node in nodes {
        node.end().unwrap();
    }
    let node = Running::start(configs[3].clone());
    let mut slept = Caller::connect(&configs[3]).await;
    let Response::Status(status) = slept.ask(Request::Status).await else {
        panic!("no status");
    };
    assert!(status.segments.is_empty(), "{status:?}");
    node.end().unwrap();
}

/// A copy that this node is to take from `copy_from`.
fn born(group: u32, copy: u8, copy_from: Vec<Member>) -> Request {
    let mut request = create(copy, &copy_from);
    let Request::CreateSegment {
        group: its_group,
        copy_from: sources,
        ..
    } = &mut request
    else {
        unreachable!("it is a creation");
    };
    *its_group = GroupId::from_raw(group);
    *sources = copy_from;
    request
}

/// Nine nodes, of which seven are gone: two copies can only come from those, and one more from the node that is left.
#[tokio::test]
async fn copies_that_wait_for_absent_nodes_keep_no_other_from_being_repaired() {
    let folder = Folder::new("absent");
    let (configs, members) = some_nodes(&folder.0, 9).await;
    let nodes: Vec<Running> = configs[..2].iter().cloned().map(Running::start).collect();
    let mut source = Caller::connect(&configs[0]).await;
    let mut target = Caller::connect(&configs[1]).await;
    assert_eq!(source.ask(create(1, &members[..1])).await, Response::SegmentCreated);
    source.ask(append(1, STEP, Position::ZERO, Position::ZERO)).await;
    let mut source = append_long(vec![source], STEP, FLUSHES).await.remove(0);
    forget_journal(1, &mut source, STEP * FLUSHES).await;

    let gone = members[2..].to_vec();
    for (group, copy) in [(1, 21), (2, 22)] {
        assert_eq!(
            target.ask(born(group, copy, gone.clone())).await,
            Response::SegmentCreated
        );
    }
    // They have asked, and have what there is for those who copy.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let present = members[..1].to_vec();
    assert_eq!(target.ask(born(0, 23, present)).await, Response::SegmentCreated);
    let began = Instant::now();
    loop {
        let Response::Status(status) = target.ask(Request::Status).await else {
            panic!("no status");
        };
        let copying = status.segments.iter().filter(|segment| segment.copying);
        let copying: Vec<SegmentId> = copying.map(|segment| segment.segment).collect();
        if !copying.contains(&segment(23)) {
            assert_eq!(copying, [segment(21), segment(22)], "nobody could give them anything");
            break;
        }
        assert!(began.elapsed() < SOON, "it waits for the nodes of others");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    for node in nodes {
        node.end().unwrap();
    }
}
