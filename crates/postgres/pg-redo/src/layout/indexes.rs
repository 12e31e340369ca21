//! The layouts of index records. [`pg_wal::data`] says what each block reference stands for.

use pg_wal::DecodedRecord;
use pg_wal::data::brin::{BrinRecord, Summary};
use pg_wal::data::btree::BtreeRecord;
use pg_wal::data::gin::{GinRecord, META_BYTES};
use pg_wal::data::gist::GistRecord;
use pg_wal::data::hash::HashRecord;
use pg_wal::data::spgist::SpgistRecord;
use pg_wal::data::{Numbers, TooShort};
use pg_wal::version::Format;

use super::rules::Content::{BtreeDeletion, Bytes, BytesMin, CountedTuples, GinActions, Tuples};
use super::rules::{
    Checked, Content, Deviation, IMAGE, NEW, PAGE, Rule, blocks, blocks_by_id, flags_at, main_bytes, number_at, shape,
};
use crate::ginblock::NO_BLOCK;
use crate::itup::Spacing::{Aligned, Exact};

const OPTIONAL: Rule = PAGE.optional();
const ONE_TUPLE: Rule = PAGE.with(Tuples(0, Some(1), Exact));

/// `nbtinsert.c`, `nbtdedup.c` and `nbtpage.c`.
pub(super) fn btree(record: &DecodedRecord<'_>) -> Checked {
    const META: Rule = NEW.with(Bytes(28));
    const FILLED: Rule = NEW.with(Tuples(0, None, Aligned));
    // INSERT_META and UNLINK_PAGE_META.
    let meta = META.only_if(matches!(record.operation(), 0x20 | 0x90));
    match BtreeRecord::decode(record)? {
        BtreeRecord::InsertLeaf { .. } => shape(record, 2, &[ONE_TUPLE]),
        BtreeRecord::InsertUpper { .. } => shape(record, 2, &[ONE_TUPLE, PAGE, meta]),
        BtreeRecord::InsertIntoPosting { .. } => shape(record, 2, &[PAGE.with(Tuples(2, Some(1), Exact))]),
        BtreeRecord::Split(split) => {
            // The new tuple, if the left page needs it, and the high key.
            let count = 1 + usize::from(split.is_new_on_left || split.place_in_posting != 0);
            let left = PAGE.with(Tuples(0, Some(count), Aligned));
            shape(record, 10, &[left, FILLED, OPTIONAL, PAGE.only_if(split.level != 0)])
        }
        BtreeRecord::Deduplicate { runs_count } => shape(record, 2, &[PAGE.with(Bytes(4 * usize::from(runs_count)))]),
        BtreeRecord::Delete { deleted, updated } => {
            let bytes = Format::of(record.header.major).btree_delete_bytes;
            shape(record, bytes, &[PAGE.with(BtreeDeletion { deleted, updated })])
        }
        BtreeRecord::Vacuum { deleted, updated } => shape(record, 4, &[PAGE.with(BtreeDeletion { deleted, updated })]),
        BtreeRecord::Unlink(_) => shape(record, 36, &[NEW, OPTIONAL, PAGE, NEW.optional(), meta]),
        BtreeRecord::NewRoot { level: 0 } => shape(record, 8, &[NEW, PAGE.only_if(false), META]),
        BtreeRecord::NewRoot { .. } => shape(record, 8, &[FILLED, PAGE, META]),
        BtreeRecord::HalfDead(_) => shape(record, 20, &[NEW, PAGE]),
        BtreeRecord::MetaCleanup => shape(record, 0, &[META]),
        BtreeRecord::Other => blocks(record, &[]),
    }
}

/// `hash.c`, `hashinsert.c`, `hashovfl.c` and `hashpage.c`.
pub(super) fn hash(record: &DecodedRecord<'_>) -> Checked {
    const NUMBER: Rule = PAGE.with(Bytes(4));
    const LOSING: Rule = PAGE.with(Content::Numbers);
    let receiving = |count: u16| PAGE.with(Tuples(2 * usize::from(count), Some(count.into()), Aligned));
    match HashRecord::decode(record)? {
        HashRecord::InitMeta { .. } => shape(record, 14, &[NEW]),
        HashRecord::InitBitmap { .. } => shape(record, 2, &[NEW, PAGE]),
        HashRecord::Insert { .. } => shape(record, 2, &[ONE_TUPLE, PAGE]),
        HashRecord::AddOverflow { .. } => shape(
            record,
            3,
            &[NEW.with(Bytes(4)), PAGE, NUMBER.optional(), NEW.optional(), NUMBER],
        ),
        HashRecord::BeginSplit(_) => {
            let pairs_count = flags_at(record, 8, 0b11)?.count_ones() as usize;
            shape(record, 9, &[PAGE, NEW, PAGE.with(Bytes(8 * pairs_count))])
        }
        HashRecord::SplitPage => shape(record, 0, &[IMAGE]),
        HashRecord::CompleteSplit { .. } => shape(record, 4, &[PAGE, PAGE]),
        HashRecord::MoveContents { count } => shape(record, 3, &[OPTIONAL, receiving(count), LOSING]),
        HashRecord::Squeeze(squeeze) => {
            let written = receiving(squeeze.count).required_if(squeeze.count != 0 || squeeze.written_is_previous);
            shape(
                record,
                12,
                &[OPTIONAL, written, PAGE, OPTIONAL, OPTIONAL, NUMBER, NUMBER.optional()],
            )
        }
        HashRecord::Delete { .. } => shape(record, 2, &[OPTIONAL, LOSING]),
        HashRecord::SplitCleanup => shape(record, 0, &[PAGE]),
        HashRecord::UpdateMeta { .. } => shape(record, 8, &[PAGE]),
        HashRecord::VacuumPage { count, .. } => shape(record, 8 + 2 * count.cast_unsigned() as usize, &[PAGE, PAGE]),
        HashRecord::Other => blocks(record, &[]),
    }
}

/// `ginbtree.c`, `gindatapage.c`, `ginentrypage.c`, `ginfast.c`, `ginutil.c` and `ginvacuum.c`.
pub(super) fn gin(record: &DecodedRecord<'_>) -> Checked {
    let listed = |count: i32| Tuples(0, Some(count.cast_unsigned() as usize), Exact);
    match GinRecord::decode(record)? {
        GinRecord::CreatePostingTree { segments } => shape(record, 4 + segments.len(), &[NEW]),
        GinRecord::Insert { is_data, right_child } => {
            flags_at(record, 0, 0b11)?;
            flags_at(record, 1, 0)?;
            let entry = PAGE.with(Tuples(4, Some(1), Exact));
            match (is_data, right_child) {
                (true, None) => shape(record, 2, &[PAGE.with(GinActions)]),
                (true, Some(_)) => shape(record, 10, &[PAGE.with(Bytes(12)), PAGE]),
                (false, None) => shape(record, 2, &[entry]),
                (false, Some(_)) => shape(record, 10, &[entry, PAGE]),
            }
        }
        GinRecord::Split => {
            flags_at(record, 24, 0b111)?;
            flags_at(record, 25, 0)?;
            shape(record, 28, &[IMAGE, IMAGE, IMAGE.optional(), OPTIONAL])
        }
        GinRecord::VacuumPage => shape(record, 0, &[IMAGE]),
        GinRecord::VacuumDataLeaf => shape(record, 0, &[PAGE.with(GinActions)]),
        GinRecord::DeletePage { .. } => shape(record, 12, &[PAGE, PAGE, PAGE]),
        GinRecord::UpdateMeta(update) => {
            let changes_tail = update.tuples != 0 || update.previous_tail != NO_BLOCK;
            shape(
                record,
                88,
                &[NEW, PAGE.with(listed(update.tuples)).only_if(changes_tail)],
            )
        }
        GinRecord::InsertListPage { tuples, .. } => shape(record, 8, &[NEW.with(listed(tuples))]),
        GinRecord::DeleteListPages { .. } => {
            main_bytes(record, 64)?;
            first_and_others(record, NEW, number_at(record, META_BYTES)?, NEW)
        }
        GinRecord::Other => blocks(record, &[]),
    }
}

/// `gistxlog.c`.
pub(super) fn gist(record: &DecodedRecord<'_>) -> Checked {
    match GistRecord::decode(record)? {
        GistRecord::Update { deleted, inserted } => {
            let changes = Tuples(2 * usize::from(deleted), Some(inserted.into()), Exact);
            shape(record, 4, &[PAGE.with(changes), OPTIONAL])
        }
        GistRecord::Delete { count, .. } => {
            let bytes = Format::of(record.header.major).gist_delete_bytes;
            shape(record, bytes + 2 * usize::from(count), &[PAGE])
        }
        GistRecord::Split(split) => {
            main_bytes(record, 24)?;
            first_and_others(record, OPTIONAL, split.pages_count.into(), NEW.with(CountedTuples))
        }
        GistRecord::DeletePage { .. } => shape(record, 10, &[PAGE, PAGE]),
        GistRecord::Other => blocks(record, &[]),
    }
}

/// `spgdoinsert.c` and `spgvacuum.c`.
pub(super) fn spgist(record: &DecodedRecord<'_>) -> Checked {
    let bytes_of = |lists: &[Numbers<'_>]| lists.iter().map(|list| 2 * list.iter().len()).sum::<usize>();
    match SpgistRecord::decode(record)? {
        SpgistRecord::AddLeaf(added) => shape(
            record,
            10 + added.tuple.len(),
            &[PAGE.new_if(added.is_new_page), OPTIONAL],
        ),
        SpgistRecord::MoveLeafs(moved) => {
            let leaves = moved.leaves.iter().take(moved.inserted.iter().len());
            let leaves_bytes: Result<usize, TooShort> = leaves.map(|leaf| leaf.map(<[u8]>::len)).sum();
            let bytes = 20 + bytes_of(&[moved.deleted, moved.inserted]) + leaves_bytes?;
            shape(record, bytes, &[PAGE, PAGE.new_if(moved.is_new_page), PAGE])
        }
        SpgistRecord::AddNode(added) => {
            let rules = [
                PAGE,
                OPTIONAL.new_if(added.is_new_page),
                PAGE.only_if(added.parent_block == 2),
            ];
            shape(record, 20 + added.tuple.len(), &rules)
        }
        SpgistRecord::SplitTuple(split) => {
            let lower = PAGE.new_if(split.is_new_page).only_if(!split.is_same_page);
            shape(record, 6 + split.prefix.len() + split.postfix.len(), &[PAGE, lower])
        }
        SpgistRecord::PickSplit(split) => {
            // Each leaf also has a number, and a byte that selects its page.
            let leaves = split.leaves(false).chain(split.leaves(true));
            let leaves_bytes: Result<usize, TooShort> = leaves.map(|leaf| leaf.map(|(_, leaf)| 3 + leaf.len())).sum();
            let bytes = 28 + bytes_of(&[split.deleted]) + split.inner.len() + leaves_bytes?;
            let [source, destination] =
                [split.is_new_source, split.is_new_destination].map(|is_new| OPTIONAL.new_if(is_new));
            shape(
                record,
                bytes,
                &[source, destination, PAGE.new_if(split.is_new_inner), OPTIONAL],
            )
        }
        SpgistRecord::VacuumLeaf(vacuum) => {
            let singles = bytes_of(&[vacuum.to_dead, vacuum.to_placeholder]);
            shape(
                record,
                16 + singles + 2 * bytes_of(&[vacuum.moved_from, vacuum.chained]),
                &[PAGE],
            )
        }
        SpgistRecord::VacuumRoot(deleted) => shape(record, 12 + bytes_of(&[deleted]), &[PAGE]),
        SpgistRecord::VacuumRedirect(vacuum) => {
            let bytes = Format::of(record.header.major).spgist_redirect_bytes;
            shape(record, bytes + bytes_of(&[vacuum.to_placeholder]), &[PAGE])
        }
        SpgistRecord::Other => blocks(record, &[]),
    }
}

/// `brin.c`, `brin_pageops.c` and `brin_revmap.c`.
pub(super) fn brin(record: &DecodedRecord<'_>) -> Checked {
    /// A summary does not state its length, but has at least `SizeOfBrinTuple`.
    const SUMMARY: Rule = PAGE.with(BytesMin(5));
    let receiving = |new: Summary| SUMMARY.new_if(new.is_on_new_page);
    match BrinRecord::decode(record)? {
        BrinRecord::CreateIndex { .. } => shape(record, 6, &[NEW]),
        BrinRecord::Insert { new } => shape(record, 10, &[receiving(new), PAGE]),
        BrinRecord::Update { new, .. } => shape(record, 14, &[receiving(new), PAGE, PAGE]),
        BrinRecord::SamePageUpdate { .. } => shape(record, 2, &[SUMMARY]),
        BrinRecord::ExtendMap { .. } => shape(record, 4, &[PAGE, NEW]),
        BrinRecord::Desummarize { .. } => shape(record, 10, &[PAGE, PAGE]),
        BrinRecord::Other => blocks(record, &[]),
    }
}

/// Reference 0 follows one rule, and those from 1 to `others_count` another.
fn first_and_others(record: &DecodedRecord<'_>, first: Rule, others_count: usize, other: Rule) -> Checked {
    let ids_count = u8::try_from(1 + others_count).or(Err(Deviation::MainData))?;
    blocks_by_id(record, ids_count, |id| {
        if id == 0 { first } else { other.only_if(id < ids_count) }
    })
}
