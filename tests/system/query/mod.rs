//! Parallel query: the answers of PostgreSQL's own executor, wherever the pages are evaluated.

mod answers;
mod pages;
mod settings;
