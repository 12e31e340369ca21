//! PostgreSQL's evaluator in a real node.

use pg_scan::answer::{Answer, PageOutcome};
use pg_scan::context::Opening;
use pg_scan::program::{Column, ColumnIndex, Comparison, Expression, Output, Program};
use pg_scan::value::{Type, Value};
use pg_scan::verdicts::Horizon;
use units::PAGE_BYTES;
use wire_format::SentPage;
use wire_format::scan::ScanContext;

use super::scans::scan_of;
use super::*;

const END: u64 = 1000;
/// The page's header with one line pointer, and its tuple, are each this long with their padding.
const PART_BYTES: usize = 32;
const TUPLE_AT: usize = PAGE_BYTES - PART_BYTES;

/// A page with the frozen row `(7, 'abc')`.
fn heap_page() -> Vec<u8> {
    let mut page = vec![0; PAGE_BYTES];
    let bounds_and_pointer = [
        28,
        TUPLE_AT,
        PAGE_BYTES,
        PAGE_BYTES | 4,
        0,
        0,
        TUPLE_AT | 1 << 15,
        PART_BYTES << 1,
    ];
    page[12..28].copy_from_slice(&bounds_and_pointer.map(|word| (word as u16).to_le_bytes()).concat());
    page[TUPLE_AT] = 2;
    page[TUPLE_AT + 18..].copy_from_slice(b"\x02\0\x02\x0B\x18\0\x07\0\0\0\x09abc");
    page
}

/// The text of the rows whose integer is 7.
fn opening() -> Opening {
    let column = |fixed_bytes| Column {
        fixed_bytes,
        alignment: 4,
        missing: Some(Value::Null),
    };
    let condition = Expression::Compare(
        Comparison::Equal,
        Expression::Column(ColumnIndex(0), Type::Int4).into(),
        Expression::Constant(Value::Integer(7), Type::Int4).into(),
    );
    Opening {
        horizon: Horizon {
            oldest: 3,
            xmin: 100,
            end: 100,
            trusts_all_visible: true,
        },
        program: Program {
            columns: vec![column(Some(4)), column(None)],
            conditions: vec![condition],
            join_keys: Vec::new(),
            bound: None,
            output: Output::Rows(vec![ColumnIndex(1)]),
        },
    }
}

/// Three copies for each place, with other bits flipped there.
fn mutations(bytes: &[u8], places: impl Iterator<Item = usize>) -> Vec<Bytes> {
    let flipped = |at: usize, bits: u8| Bytes::from([&bytes[..at], &[bytes[at] ^ bits], &bytes[at + 1..]].concat());
    places
        .flat_map(|at| [0x01, 0x06, 0xFF].map(|bits| flipped(at, bits)))
        .collect()
}

async fn store_pages(caller: &mut Caller, pages: Vec<Bytes>) {
    let mut request = create(1, &[]);
    if let Request::CreateSegment { engine, .. } = &mut request {
        *engine = EngineId::POSTGRESQL_15;
    }
    assert_eq!(caller.ask(request).await, Response::SegmentCreated);
    let images = (0..).zip(pages).map(|(block, page)| Item::Image {
        end: Lsn::from_raw(1 + u64::from(block)),
        key: FORK.page(block),
        page: SentPage::new(page).unwrap(),
    });
    let mut request = append(1, END, Position::ZERO, Position::ZERO);
    if let Request::Append { batch, .. } = &mut request {
        *batch = EncodedBatch::new(Batch {
            items: images.collect(),
            ..Batch::clone(batch.batch())
        });
    }
    assert_eq!(caller.ask(request).await, appended(1, END));
}

#[tokio::test]
async fn mutated_programs_and_pages_never_stop_a_node() {
    let folder = Folder::new("heap-scans");
    let config = config(&folder.0, 1, &free_address().await);
    let node = Running::with_scanners(
        config.clone(),
        vec![Arc::new(pg_scan::HeapScanner(EngineId::POSTGRESQL_15))],
    );
    let mut pages = mutations(&heap_page(), (0..PART_BYTES).chain(TUPLE_AT..PAGE_BYTES));
    pages.insert(0, heap_page().into());
    let pages_count = pages.len() as u32;
    store_pages(&mut Caller::connect(&config).await, pages).await;

    let mut caller = Caller::connect(&config).await;
    let mut scan = async |id, program| {
        let context = ScanContext {
            id,
            known_count: 0,
            parts: vec![program],
        };
        caller.ask(scan_of(position(END), 0, pages_count, context)).await
    };
    let (program, mut answered_count) = (opening().encode().unwrap(), 0);
    for (id, mutated) in (1..).zip(mutations(&program, 0..program.len())) {
        match scan(id, mutated).await {
            Response::Scanned { .. } => answered_count += 1,
            Response::Refused(Refusal::ScanUnsupported { what }) if !what.contains("panicked") => {}
            other => panic!("mutation {id}: {other:?}"),
        }
    }
    assert!(10 < answered_count, "only {answered_count} programs reached the pages");
    let Response::Scanned { count, answer } = scan(0, program).await else {
        panic!("the unchanged program is refused");
    };
    let (answer, _) = Answer::decode(answer, 0..count, None).unwrap();
    assert!(matches!(&answer.pages[0].1, PageOutcome::Rows(row) if row.windows(3).any(|text| text == b"abc")));
    node.end().unwrap();
}
