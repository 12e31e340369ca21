//! Histories of an archive: the archiver that ships, between a volume that knows every version and a store that fails.
//!
//! Invariant: the checks see the store as it is. Only the archiver and restores meet its faults.

mod filters;
mod history;
mod restores;
mod store;
mod volume;
mod world;

pub(crate) use history::run;

#[cfg(test)]
mod tests;
