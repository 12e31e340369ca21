//! The index scan on the inner side of a nested loop, and the keys that it takes from an outer row.

use std::slice::from_raw_parts;

use crate::binding::pg_sys::{
    self, Datum, IndexRuntimeKeyInfo, NodeTag, PlanState, Relation, ScanKeyData, TupleTableSlot,
};
use crate::prefetch::btree::{self, Heap};
use crate::server::lists;
use crate::version::tuples;

/// `VARATT_IS_EXTERNAL`: the first byte of a value that is stored in the TOAST table.
const EXTERNAL_VALUE: u8 = 1;

pub struct InnerScan {
    index: Relation,
    heap: Heap,
    /// The keys of the index's leading columns, and where each gets its value.
    keys: Vec<ScanKeyData>,
    sources: Vec<Source>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// The scan key has it.
    Constant,
    /// The outer row has it in the column with this index.
    Column(usize),
}

impl InnerScan {
    /// The node of that scan, if the join has parameters for one.
    ///
    /// # Safety
    /// `join` must be an initialized nested loop.
    pub unsafe fn node_of(join: *mut PlanState) -> Option<*mut PlanState> {
        // SAFETY: see above.
        unsafe {
            let mut node = (*join).righttree;
            if (*node).type_ == NodeTag::T_MemoizeState {
                node = (*node).lefttree;
            }
            let is_scan = matches!((*node).type_, NodeTag::T_IndexScanState | NodeTag::T_IndexOnlyScanState);
            (is_scan && !(*(*join).plan.cast::<pg_sys::NestLoop>()).nestParams.is_null()).then_some(node)
        }
    }

    /// The scan, if the outer row supplies one of its leading keys. The result is valid until the scan's next rescan.
    ///
    /// # Safety
    /// The join must be running.
    pub unsafe fn of(join: *mut PlanState) -> Option<InnerScan> {
        // SAFETY: a node's tag tells its type, and its arrays have the lengths that it states.
        unsafe {
            let node = InnerScan::node_of(join)?;
            let is_index_only = (*node).type_ == NodeTag::T_IndexOnlyScanState;
            let (index, all, runtime, is_ready) = if is_index_only {
                let scan = &*node.cast::<pg_sys::IndexOnlyScanState>();
                let keys = (scan.ioss_ScanKeys, scan.ioss_NumScanKeys);
                (
                    scan.ioss_RelationDesc,
                    keys,
                    (scan.ioss_RuntimeKeys, scan.ioss_NumRuntimeKeys),
                    scan.ioss_RuntimeKeysReady,
                )
            } else {
                let scan = &*node.cast::<pg_sys::IndexScanState>();
                let keys = (scan.iss_ScanKeys, scan.iss_NumScanKeys);
                (
                    scan.iss_RelationDesc,
                    keys,
                    (scan.iss_RuntimeKeys, scan.iss_NumRuntimeKeys),
                    scan.iss_RuntimeKeysReady,
                )
            };
            if all.1 == 0 || runtime.1 == 0 || !btree::is_eligible(index) {
                return None;
            }
            let (all, runtime) = (
                from_raw_parts(all.0, all.1 as usize),
                from_raw_parts(runtime.0, runtime.1 as usize),
            );
            let source = |key: &ScanKeyData| match runtime.iter().find(|runtime| std::ptr::eq(runtime.scan_key, key)) {
                _ if key.sk_flags.cast_unsigned() & pg_sys::SK_SEARCHARRAY != 0 => None,
                Some(runtime) => source_of(join, runtime).filter(|source| is_ready || *source != Source::Constant),
                None => Some(Source::Constant),
            };
            let prefix = btree::equality_prefix(all).into_iter();
            let (keys, sources): (_, Vec<_>) = prefix.map_while(|at| Some((all[at], source(&all[at])?))).unzip();
            let relation = (*node.cast::<pg_sys::ScanState>()).ss_currentRelation;
            sources
                .iter()
                .any(|source| *source != Source::Constant)
                .then_some(InnerScan {
                    index,
                    heap: Heap {
                        relation,
                        is_index_only,
                    },
                    keys,
                    sources,
                })
        }
    }

    /// # Safety
    /// The slots must hold outer rows of the join.
    pub unsafe fn prefetch(&self, rows: &[*mut TupleTableSlot]) {
        let mut values = Vec::new();
        for row in rows {
            let value = |(key, source): (&ScanKeyData, &Source)| match source {
                Source::Constant => Some(key.sk_argument),
                // SAFETY: the join's parameter names this column of its outer row.
                Source::Column(index) => unsafe { inline_value(*row, *index) },
            };
            let search: Option<Vec<Datum>> = self.keys.iter().zip(&self.sources).map(value).collect();
            values.extend(search.into_iter().flatten());
        }
        // SAFETY: the scan would get the same values, and the executor holds no lock between nodes.
        unsafe { btree::prefetch_matches(self.index, self.heap, &self.keys, &values) };
    }
}

/// Any other expression would have to be evaluated, which may fail.
unsafe fn source_of(join: *mut PlanState, key: &IndexRuntimeKeyInfo) -> Option<Source> {
    // SAFETY: a node's tag tells its type.
    unsafe {
        let mut expression = (*key.key_expr).expr;
        while (*expression).type_ == NodeTag::T_RelabelType {
            expression = (*expression.cast::<pg_sys::RelabelType>()).arg;
        }
        let parameter = ((*expression).type_ == NodeTag::T_Param).then(|| &*expression.cast::<pg_sys::Param>())?;
        if parameter.paramkind == pg_sys::ParamKind::PARAM_EXTERN {
            return Some(Source::Constant);
        }
        let own = lists::pointers::<pg_sys::NestLoopParam>((*(*join).plan.cast::<pg_sys::NestLoop>()).nestParams);
        let own = own.into_iter().find(|own| (**own).paramno == parameter.paramid)?;
        usize::try_from((*(*own).paramval).varattno - 1)
            .ok()
            .map(Source::Column)
    }
}

/// A column's value, unless it is NULL or would have to be read from the TOAST table while a page of the index is locked.
unsafe fn inline_value(row: *mut TupleTableSlot, index: usize) -> Option<Datum> {
    // SAFETY: the caller's row has this column.
    unsafe {
        if (*row).tts_nvalid as usize <= index {
            pg_sys::slot_getsomeattrs_int(row, index as i32 + 1);
        }
        let value = (!*(*row).tts_isnull.add(index)).then(|| *(*row).tts_values.add(index))?;
        let is_varlena = tuples::columns((*row).tts_tupleDescriptor)[index].attlen == -1;
        (!is_varlena || *value.cast_mut_ptr::<u8>() != EXTERNAL_VALUE).then_some(value)
    }
}
