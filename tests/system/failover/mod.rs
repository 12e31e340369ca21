//! Writer failures, failure detection and the promotion of a reader.

mod async_commit;
mod control_process;
mod early_release;
mod frozen;
mod lost_quorum;
mod planned_steps;
mod promotion;
mod restarts;
mod starts;
mod warm_start;
mod without_quorum;
