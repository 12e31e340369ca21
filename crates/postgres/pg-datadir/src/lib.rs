//! The bytes of a PostgreSQL data directory: how one is made from the volume, and how the first volume is made from one.
//!
//! A writer never recovers. It starts on a *bootstrap data directory*: a data directory in the state "shut down", made as of the volume's
//! recovered end, with a true shutdown-checkpoint record as its last log (`docs/internals/volume.md`). [`build`] makes it, [`import`]
//! takes a data directory apart, [`control_file`] is `pg_control`, [`blob`] names what the volume's catalog keeps,
//! [`fate`] says what one data directory leaves to the next.
//!
//! Pure: bytes in, bytes out. Reading the volume and writing the files is the instance process's job.

pub mod blob;
pub mod build;
pub mod catalogs;
pub mod control_file;
pub mod fate;
pub mod import;
pub mod origins;
pub mod page_check;
mod standby;
pub mod status_files;
pub mod tablespaces;
pub mod version;

pub use build::{BootstrapDirectory, BootstrapInputs, LastRecord, WalPiece, shutdown_checkpoint, wal_file};
pub use control_file::{ControlFile, ControlFileError};
