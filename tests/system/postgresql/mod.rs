//! PostgreSQL on the volume behaves like stock PostgreSQL.

mod answers_of_stock;
mod cache;
mod compare_mode;
mod custom_manager;
mod database_moves;
mod index_kinds;
mod kept;
mod leaving;
mod log_export;
mod log_files;
mod log_stream;
mod object_ids;
mod ordinary_sql;
mod overlay_limits;
mod prefetching;
mod refusals;
mod replayed;
mod scheduled_jobs;
mod server_bugs;
mod shared_cluster;
mod storage_manager;
mod subscriptions;
mod tablespaces;
mod unknown_layout;
mod unlogged;
