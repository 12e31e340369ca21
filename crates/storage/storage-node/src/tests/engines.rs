//! Volumes of two engines on the same nodes: PostgreSQL's, and the toy's with pages of 16 KiB.

use std::os::unix::fs::FileExt;

use super::repair::node_status;
use super::*;

const FLUSHES: u64 = 250;
/// The log of a flush.
const STEP: u64 = 32 << 10;
const END: u64 = FLUSHES * STEP;
const EPOCH: Epoch = Epoch::from_raw(1);

/// One group of one volume.
struct Tenant {
    engine: EngineId,
    volume: u8,
    group: u8,
}

impl Tenant {
    fn segment(&self, copy: u8) -> SegmentId {
        segment(100 * self.volume + 10 * self.group + copy)
    }

    fn create(&self, copy: u8, nodes: &[Member], givers_count: usize) -> Request {
        let member = |(copy, node): (u8, &Member)| Member {
            segment: self.segment(copy),
            ..node.clone()
        };
        let members: Vec<Member> = (1..).zip(nodes).map(member).collect();
        Request::CreateSegment {
            volume: VolumeId::from_bytes([self.volume; 16]),
            engine: self.engine.clone(),
            group: GroupId::from_raw(self.group.into()),
            segment: self.segment(copy),
            kind: units::SegmentKind::Full,
            epoch: EPOCH,
            path: first_path(),
            copy_from: members[..givers_count].to_vec(),
            members,
        }
    }

    /// A flush with an image of block 1, and a record of the engine's own for block 0. Each leaves the flush's number in its page.
    fn append(&self, copy: u8, flush: u64) -> Request {
        let (end, mark) = (Lsn::from_raw(flush * STEP), flush as u8);
        let previous = if flush == 1 {
            Position::ZERO
        } else {
            position((flush - 1) * STEP)
        };
        let Request::Append { batch, .. } = append(copy, end.raw(), previous, Position::ZERO) else {
            unreachable!()
        };
        let bytes = match self.engine.name() {
            "toy" => vec![mark].into(),
            _ => pg_wal::encode_page_image(Lsn::ZERO, FORK.page(0), &[mark; 8 << 10]).into(),
        };
        let page = wire_format::SentPage::new(vec![mark; self.engine.page_bytes()].into()).unwrap();
        let batch = Batch {
            volume: VolumeId::from_bytes([self.volume; 16]),
            group: GroupId::from_raw(self.group.into()),
            header: batch.batch().header.clone().filter(|_| self.group == 0),
            items: vec![
                Item::Image {
                    end: Lsn::from_raw(end.raw() - 8),
                    key: FORK.page(1),
                    page,
                },
                Item::Record { end, bytes },
            ],
            ..Batch::clone(batch.batch())
        };
        Request::Append {
            segment: self.segment(copy),
            epoch: EPOCH,
            durable: previous,
            batch: EncodedBatch::new(batch),
        }
    }

    fn announce(&self, copy: u8) -> Request {
        Request::Announce {
            segment: self.segment(copy),
            epoch: EPOCH,
            durable: position(END),
            floor: position(STEP),
            all_complete: position(END),
            on_every_full: Position::ZERO,
        }
    }

    /// Waits until the copy gives pages, and compares them.
    async fn check(&self, copy: u8, caller: &mut Caller) {
        let (segment, began) = (self.segment(copy), Instant::now());
        for flush in [2, FLUSHES / 2, FLUSHES] {
            let (needed, mark) = (position(flush * STEP), flush as u8);
            let read = Request::ReadPages {
                segment,
                epoch: EPOCH,
                read_point: needed.lsn,
                needed,
                first: FORK.page(0),
                count: 3,
            };
            let pages = loop {
                match caller.ask(read.clone()).await {
                    Response::Pages(pages) => break pages,
                    other => assert!(began.elapsed() < SOON, "{}: {other:?}", self.engine),
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            };
            // PostgreSQL's redo begins the page with its LSN.
            assert_eq!(pages[0][if self.engine.name() == "toy" { 0 } else { 100 }], mark);
            assert_eq!(*pages[1], *vec![mark; self.engine.page_bytes()]);
            assert_eq!(*pages[2], *vec![0; self.engine.page_bytes()]);
        }
    }
}

#[tokio::test]
async fn two_engines_grow_are_copied_scrubbed_and_repaired_side_by_side() {
    let folder = Folder::new("engines");
    let (configs, members) = some_nodes(&folder.0, 3).await;
    let mut nodes: Vec<Running> = configs.iter().cloned().map(Running::start).collect();
    let mut callers = Vec::new();
    for config in &configs {
        callers.push(Caller::connect(config).await);
    }
    let engines = || (0..).zip([Toy.id(), EngineId::POSTGRESQL_15]);
    let of_group = |group| engines().map(move |(volume, engine)| Tenant { engine, volume, group });
    // Each volume gets its second group when the first one is written.
    let tenants: Vec<Tenant> = (0..2).flat_map(of_group).collect();
    for tenant in &tenants {
        for (copy, caller) in (1..=2).zip(&mut callers) {
            assert_eq!(
                caller.ask(tenant.create(copy, &members[..2], 0)).await,
                Response::SegmentCreated
            );
            for flush in 1..=FLUSHES {
                let answer = caller.ask(tenant.append(copy, flush)).await;
                assert!(matches!(answer, Response::Appended { .. }), "{answer:?}");
            }
            caller.ask(tenant.announce(copy)).await;
            tenant.check(copy, caller).await;
        }
    }
    for tenant in &tenants {
        assert_eq!(
            callers[2].ask(tenant.create(3, &members, 2)).await,
            Response::SegmentCreated
        );
        callers[2].ask(tenant.announce(3)).await;
        tenant.check(3, &mut callers[2]).await;
    }

    // A start finds each segment's engine again. Every layer is corrupt meanwhile.
    drop(callers);
    nodes.remove(0).end().unwrap();
    for layer in std::fs::read_dir(configs[0].directory.join("layers")).unwrap() {
        let file = std::fs::OpenOptions::new().write(true).open(layer.unwrap().path());
        file.unwrap().write_all_at(b"rot", 20).unwrap();
    }
    nodes.push(Running::start(configs[0].clone()));
    let (mut caller, began) = (Caller::connect(&configs[0]).await, Instant::now());
    caller.ask(Request::Scrub).await;
    loop {
        let status = node_status(&mut caller).await;
        if tenants.len() as u64 <= status.scrub.mended && status.segments.iter().all(|segment| segment.vouches) {
            break;
        }
        assert!(began.elapsed() < SOON, "{status:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    for tenant in &tenants {
        tenant.check(1, &mut caller).await;
    }

    let stranger = Tenant {
        engine: EngineId::new("postgresql", 99, 8 << 10).unwrap(),
        volume: 2,
        group: 0,
    };
    let Response::Refused(refusal) = caller.ask(stranger.create(1, &[], 0)).await else {
        panic!("a segment is made that the node cannot make pages for");
    };
    assert!(refusal.to_string().contains("no pages for postgresql 99"), "{refusal}");
    nodes.into_iter().for_each(|node| node.end().unwrap());
}
