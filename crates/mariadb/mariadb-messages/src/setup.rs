//! What the library is told before MariaDB starts.

use std::path::PathBuf;

/// It stands in one variable of MariaDB's environment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setup {
    /// Where the ring of the fresh log file begins,
    pub first_lsn: u64,
    /// and that file's length.
    pub log_file_bytes: u64,
    /// Each page that InnoDB would write is compared with the volume's.
    pub compares: bool,
    /// The instance's folder.
    pub folder: PathBuf,
}

impl Setup {
    /// The variable's name.
    pub const VARIABLE: &str = "BOREALIS_INSTANCE";

    /// Its value.
    pub fn encode(&self) -> String {
        let folder = self.folder.display();
        format!("{} {} {} {folder}", self.first_lsn, self.log_file_bytes, self.compares)
    }

    /// The setup in such a value.
    pub fn decode(value: &str) -> Option<Setup> {
        let mut fields = value.splitn(4, ' ');
        Some(Setup {
            first_lsn: fields.next()?.parse().ok()?,
            log_file_bytes: fields.next()?.parse().ok()?,
            compares: fields.next()?.parse().ok()?,
            folder: fields.next()?.into(),
        })
    }
}
