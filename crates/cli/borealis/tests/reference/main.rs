//! Compares the generated tables of the manual with the code, or writes them.

mod actions_page;
mod cli_page;
mod limits_page;
mod mentions;
mod metrics_page;
