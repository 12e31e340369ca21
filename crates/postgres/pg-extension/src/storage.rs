//! Relations in the volume: the storage manager, the page cache, and the overlay of pages that the volume does not have yet.

pub mod broker_client;
pub mod cache;
pub mod compare;
pub mod databases;
pub mod file_numbers;
pub mod final_pages;
pub mod free_space;
pub mod function_table;
pub mod init_forks;
pub mod last_written;
pub mod logged_later;
pub mod overlay;
pub mod overlay_partition;
pub mod overlay_retention;
pub mod overlay_space;
pub mod page;
pub mod page_list;
pub mod persistence;
pub mod range_maps;
pub mod readahead;
pub mod size_entry;
pub mod sizes;
pub mod spill_file;
pub mod storage_manager;
pub mod tablespaces;
pub mod warm_start;
