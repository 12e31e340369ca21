//! The file for the overlay's pages that do not fit in memory.
//!
//! No later server reads it, so its pages are always encrypted with a random key that exists only in this server's memory.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::OnceLock;

use encryption::{DataKey, Purpose, Salt};

use crate::configuration::settings::{self, SPILLED_PAGE_BYTES};
use crate::server::errors;
use crate::storage::overlay_partition::Spill;
use crate::storage::page::PageBytes;

/// Every process inherits it from the postmaster.
static KEY: OnceLock<DataKey> = OnceLock::new();
/// Each process opens the file when it first needs it.
static FILE: OnceLock<io::Result<File>> = OnceLock::new();

/// The server's spill file.
pub struct SpillFile;

/// Creates an empty file and its key. Called in the postmaster.
pub fn create() {
    KEY.get_or_init(DataKey::generate);
    if let Err(error) = File::create(settings::spill_file()) {
        errors::die(
            format!("cannot create {}: {error}", settings::spill_file()),
            "Check borealis.spill_file.",
        );
    }
}

impl Spill for SpillFile {
    fn read(&self, block: u32, page: &mut PageBytes) -> io::Result<()> {
        let mut ciphertext = [0; SPILLED_PAGE_BYTES];
        file()?.read_exact_at(&mut ciphertext, offset_of(block))?;
        let plaintext = key().decrypt(Purpose::LocalPage, &block.to_le_bytes(), &ciphertext);
        page.copy_from_slice(&plaintext.map_err(io::Error::other)?);
        Ok(())
    }

    fn write(&self, block: u32, page: &PageBytes) -> io::Result<()> {
        let ciphertext = key().encrypt(Salt::random(), Purpose::LocalPage, &block.to_le_bytes(), page);
        file()?.write_all_at(&ciphertext, offset_of(block))
    }
}

fn offset_of(block: u32) -> u64 {
    u64::from(block) * SPILLED_PAGE_BYTES as u64
}

fn key() -> &'static DataKey {
    KEY.get().expect("the postmaster has created the spill file")
}

/// If the file could not be opened, every call returns that error.
fn file() -> io::Result<&'static File> {
    let open = || OpenOptions::new().read(true).write(true).open(settings::spill_file());
    let file = FILE.get_or_init(open).as_ref();
    file.map_err(|error| io::Error::new(error.kind(), error.to_string()))
}
