//! Settings: the library's own, those that Borealis protects from users, and those that `ALTER SYSTEM` writes.

pub mod auto_settings;
pub mod early_load;
pub mod protected_settings;
pub mod reserved_name;
pub mod scheduled_jobs;
pub mod settings;
mod shared_settings;
pub mod trial_start;
