//! What `EXPLAIN` does without a hook. Only from 17 on is that a function of its own.

use std::ffi::{c_char, c_int};

use crate::binding::pg_sys::{ExplainState, IntoClause, ParamListInfo, Query, QueryEnvironment};

// Declared without the binding's error guard.
#[cfg(since_17)]
unsafe extern "C-unwind" {
    pub fn standard_ExplainOneQuery(
        query: *mut Query,
        options: c_int,
        into: *mut IntoClause,
        output: *mut ExplainState,
        text: *const c_char,
        parameters: ParamListInfo,
        environment: *mut QueryEnvironment,
    );
}

/// Follows `ExplainOneQuery` of PostgreSQL 15. This frame has no guard and no destructor.
///
/// # Safety
/// The arguments must be those of `ExplainOneQuery_hook`.
#[cfg(not(since_17))]
#[allow(nonstandard_style, clashing_extern_declarations)]
pub unsafe extern "C-unwind" fn standard_ExplainOneQuery(
    query: *mut Query,
    options: c_int,
    into: *mut IntoClause,
    output: *mut ExplainState,
    text: *const c_char,
    parameters: ParamListInfo,
    environment: *mut QueryEnvironment,
) {
    use crate::binding::pg_sys::{self, BufferUsage, PlannedStmt};

    unsafe extern "C-unwind" {
        fn pg_plan_query(
            query: *mut Query,
            text: *const c_char,
            options: c_int,
            parameters: ParamListInfo,
        ) -> *mut PlannedStmt;
        fn BufferUsageAccumDiff(sum: *mut BufferUsage, later: *const BufferUsage, earlier: *const BufferUsage);
        fn ExplainOnePlan(
            statement: *mut PlannedStmt,
            into: *mut IntoClause,
            output: *mut ExplainState,
            text: *const c_char,
            parameters: ParamListInfo,
            environment: *mut QueryEnvironment,
            planning_time: *const i64,
            planning_buffers: *const BufferUsage,
        );
    }

    // SAFETY: see above. An `instr_time` is a `timespec` in 15, and a count of nanoseconds in 16.
    unsafe {
        let (began, buffers_before) = (std::time::Instant::now(), pg_sys::pgBufferUsage);
        let statement = pg_plan_query(query, text, options, parameters);
        let (took, mut buffers) = (began.elapsed(), BufferUsage::default());
        let time = match cfg!(since_16) {
            true => [took.as_nanos() as i64, 0],
            false => [took.as_secs() as i64, took.subsec_nanos().into()],
        };
        BufferUsageAccumDiff(&mut buffers, &raw const pg_sys::pgBufferUsage, &buffers_before);
        let buffers = if (*output).buffers {
            &raw const buffers
        } else {
            std::ptr::null()
        };
        ExplainOnePlan(
            statement,
            into,
            output,
            text,
            parameters,
            environment,
            time.as_ptr(),
            buffers,
        );
    }
}
