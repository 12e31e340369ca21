//! Parallel query: the answers of PostgreSQL's own executor, wherever the pages are evaluated.

mod answers;
mod differential;
mod pages;
mod settings;
