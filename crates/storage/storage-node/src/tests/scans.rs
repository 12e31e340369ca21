//! Scans, with a scanner that its context tells to wait, to fail or to panic.

use std::sync::atomic::AtomicUsize;

use engine::{PageScan, ScanError, Scanner};
use wire_format::scan::{ANSWER_BYTES_MAX, CONTEXT_BYTES_MAX, ScanContext};

use super::*;
use crate::config::{SCAN_CONTEXTS_MAX, SCAN_QUEUE_MAX, SCAN_TIME_MAX};

/// Its answer is the first byte of each part, followed by the first byte of each page.
#[derive(Default)]
struct ToyScanner {
    begun_count: AtomicUsize,
    /// No request gets past its beginning while a test holds this.
    gate: tokio::sync::Mutex<()>,
}

struct ToyScan {
    order: Bytes,
    answer: Vec<u8>,
}

impl Scanner for ToyScanner {
    fn engine(&self) -> EngineId {
        Toy.id()
    }

    fn begin(&self, context: &[Bytes]) -> Result<Box<dyn PageScan>, ScanError> {
        self.begun_count.fetch_add(1, Ordering::SeqCst);
        drop(self.gate.blocking_lock());
        let order = context.first().ok_or(ScanError("no program".to_owned()))?.clone();
        assert!(order != "panic in begin");
        let answer = context.iter().map(|part| part[0]).collect();
        Ok(Box::new(ToyScan { order, answer }))
    }
}

impl PageScan for ToyScan {
    fn evaluate(&mut self, _block: u32, page: &[u8]) {
        assert!(self.order != "panic in evaluate");
        match &*self.order {
            b"slow" => std::thread::sleep(SCAN_TIME_MAX),
            b"large" => self.answer.resize(ANSWER_BYTES_MAX / 2, 0),
            b"too large" => self.answer.resize(ANSWER_BYTES_MAX, 0),
            _ => {}
        }
        self.answer.push(page[0]);
    }

    fn finish(self: Box<Self>) -> Bytes {
        assert!(self.order != "panic in finish");
        self.answer.into()
    }
}

/// A node with one scan thread, whose block 0 begins with a newline.
struct Scene {
    node: Running,
    config: StorageConfig,
    scanner: Arc<ToyScanner>,
    writer: Caller,
    _folder: Folder,
}

impl Scene {
    /// Also returns a connection for scans.
    async fn new(name: &str) -> (Scene, Caller) {
        let (folder, scanner) = (Folder::new(name), Arc::<ToyScanner>::default());
        let config = config(&folder.0, 1, &free_address().await);
        let node = Running::with_scanners(config.clone(), vec![scanner.clone()]);
        let (mut writer, caller) = (Caller::connect(&config).await, Caller::connect(&config).await);
        assert_eq!(writer.ask(create(1, &[])).await, Response::SegmentCreated);
        assert_eq!(
            writer.ask(append(1, 10, Position::ZERO, Position::ZERO)).await,
            appended(1, 10)
        );
        (
            Scene {
                node,
                config,
                scanner,
                writer,
                _folder: folder,
            },
            caller,
        )
    }
}

pub(super) fn scan_of(at: Position, first: u32, count: u32, context: ScanContext) -> Request {
    Request::ScanPages {
        segment: segment(1),
        epoch: at.epoch,
        read_point: at.lsn,
        needed: at,
        first: FORK.page(first),
        count,
        context,
    }
}

pub(super) fn context(id: u64, known_count: u32, parts: &[&str]) -> ScanContext {
    let parts = parts
        .iter()
        .map(|part| Bytes::copy_from_slice(part.as_bytes()))
        .collect();
    ScanContext { id, known_count, parts }
}

fn scan(id: u64, known_count: u32, parts: &[&str]) -> Request {
    scan_of(position(10), 0, 1, context(id, known_count, parts))
}

fn scanned(answer: &'static str) -> Response {
    Response::Scanned {
        count: 1,
        answer: answer.into(),
    }
}

const FORGOTTEN: Response = Response::Refused(Refusal::ContextForgotten);
const BUSY: Response = Response::Refused(Refusal::ScanBusy);

#[tokio::test]
async fn a_context_grows_on_its_own_connection_until_it_is_evicted() {
    let (mut scene, mut caller) = Scene::new("scan-contexts").await;
    assert_eq!(caller.ask(scan(1, 0, &["a", "b"])).await, scanned("ab\n"));
    assert_eq!(caller.ask(scan(1, 1, &["b", "c"])).await, scanned("abc\n"));
    assert_eq!(caller.ask(scan(1, 1, &[])).await, scanned("a\n"));
    assert_eq!(caller.ask(scan(1, 4, &["e"])).await, FORGOTTEN);
    assert_eq!(scene.writer.ask(scan(1, 1, &[])).await, FORGOTTEN);
    assert_eq!(scene.writer.ask(scan(1, 0, &["x"])).await, scanned("x\n"));

    let large = "l".repeat(scene.config.scan_context_bytes() as usize / 2);
    for id in [2, 3] {
        assert_eq!(caller.ask(scan(id, 0, &[&large])).await, scanned("l\n"));
        assert_eq!(caller.ask(scan(1, 3, &[])).await, scanned("abc\n"));
    }
    assert_eq!(caller.ask(scan(2, 1, &[])).await, FORGOTTEN);
    for id in (4..).take(SCAN_CONTEXTS_MAX) {
        assert_eq!(caller.ask(scan(id, 0, &["n"])).await, scanned("n\n"));
    }
    assert_eq!(caller.ask(scan(1, 3, &[])).await, FORGOTTEN);
    assert_eq!(caller.ask(scan(1, 0, &["a"])).await, scanned("a\n"));
    scene.node.end().unwrap();
}

#[tokio::test]
async fn a_full_queue_refuses_scans_but_delays_neither_commits_nor_reads() {
    let (mut scene, mut caller) = Scene::new("scan-queue").await;
    let begun_count = || scene.scanner.begun_count.load(Ordering::SeqCst);
    let gate = scene.scanner.gate.lock().await;
    let large = "l".repeat(scene.config.scan_context_bytes() as usize / 2);
    caller.send(&scan(1, 0, &[&large])).await;
    wait_until(|| begun_count() == 1).await;
    assert_eq!(
        caller.ask(scan(2, 0, &[&large])).await,
        BUSY,
        "a running request keeps its memory"
    );
    for _ in 0..SCAN_QUEUE_MAX {
        caller.send(&scan(1, 1, &[])).await;
    }
    assert!(matches!(caller.ask(read(1, 10)).await, Response::Pages(_)));
    assert_eq!(
        scene.writer.ask(append(1, 20, position(10), position(10))).await,
        appended(1, 20)
    );
    let mut other = Caller::connect(&scene.config).await;
    assert_eq!(other.ask(scan(1, 0, &["b"])).await, BUSY);

    caller.stream.shutdown().await.unwrap();
    assert_eq!(caller.stream.read(&mut [0]).await.unwrap(), 0);
    drop(gate);
    assert_eq!(
        other.ask(scan(1, 1, &[])).await,
        scanned("b\n"),
        "the refused request left its context"
    );
    assert_eq!(begun_count(), 2, "the closed connection's requests never ran");
    scene.node.end().unwrap();
}

#[tokio::test]
async fn answers_that_are_not_read_take_bounded_memory() {
    const REQUESTS_COUNT: usize = 32;
    let (scene, mut caller) = Scene::new("scan-answers").await;
    for _ in 0..REQUESTS_COUNT {
        caller.send(&scan(1, 0, &["large"])).await;
    }
    wait_until(|| scene.scanner.begun_count.load(Ordering::SeqCst) == REQUESTS_COUNT).await;
    let mut busy_count = 0;
    for _ in 0..REQUESTS_COUNT {
        busy_count += usize::from(caller.receive().await == BUSY);
    }
    assert!((1..REQUESTS_COUNT).contains(&busy_count), "{busy_count}");
    assert!(matches!(caller.ask(scan(1, 1, &[])).await, Response::Scanned { .. }));
    scene.node.end().unwrap();
}

#[tokio::test]
async fn a_scan_that_fails_or_runs_long_affects_only_its_request() {
    let (scene, mut caller) = Scene::new("scan-failures").await;
    for request in [
        scan(1, 0, &[]),
        scan(2, 0, &["panic in begin"]),
        scan(3, 0, &["panic in evaluate"]),
        scan(4, 0, &["panic in finish"]),
        scan(5, 0, &["too large"]),
        scan(6, 0, &["a", &"b".repeat(CONTEXT_BYTES_MAX)]),
        scan_of(position(10), u32::MAX, u32::MAX, context(7, 0, &["a"])),
    ] {
        let response = caller.ask(request).await;
        assert!(
            matches!(response, Response::Refused(Refusal::ScanUnsupported { .. })),
            "{response:?}"
        );
    }
    let slow = scan_of(position(10), 0, 256, context(8, 0, &["slow"]));
    assert_eq!(caller.ask(slow).await, scanned("s\n"));
    scene.node.end().unwrap();
}

#[tokio::test]
async fn a_scan_is_refused_where_a_read_is() {
    let (mut scene, mut caller) = Scene::new("scan-refusals").await;
    let announcement = Request::Announce {
        segment: segment(1),
        epoch: Epoch::from_raw(1),
        durable: position(10),
        floor: position(10),
        all_complete: position(10),
        on_every_full: position(10),
    };
    scene.writer.ask(announcement).await;
    let mut refusal_at = async |epoch, lsn| {
        let at = Position::new(Epoch::from_raw(epoch), Lsn::from_raw(lsn));
        match caller.ask(scan_of(at, 0, 1, context(1, 0, &["a"]))).await {
            Response::Refused(refusal) => refusal,
            other => panic!("{other:?}"),
        }
    };
    assert!(matches!(refusal_at(1, 5).await, Refusal::BelowFloor { .. }));
    assert!(matches!(refusal_at(1, 20).await, Refusal::NotComplete { .. }));
    assert!(matches!(refusal_at(0, 10).await, Refusal::StaleEpoch { .. }));
    assert!(matches!(refusal_at(2, 10).await, Refusal::UnknownTimeline { .. }));
    scene.node.end().unwrap();
}
