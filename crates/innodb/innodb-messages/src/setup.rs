//! What the library is told before the server starts.

use std::path::PathBuf;

/// What a server does for its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// It writes the volume.
    Writer = 0,
    /// It also writes a binlog that readers follow.
    WriterWithReaders = 1,
    /// It applies that binlog, and what it writes stays on its host.
    Reader = 2,
    /// It writes a volume of its own, and Galera keeps it equal to the other writers.
    OneOfSeveralWriters = 3,
    /// It writes the volume, and serves only the program that upgrades its system tables.
    Upgrader = 4,
}

/// It stands in one variable of the server's environment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setup {
    /// Where the ring of MariaDB's fresh log file begins,
    pub first_lsn: u64,
    /// and that file's length.
    pub log_file_bytes: u64,
    /// Each page that MariaDB would write is compared with the volume's.
    pub compares: bool,
    /// What the server does.
    pub role: Role,
    /// A word that changes whenever commits may disappear. A session moves only between servers that have the same one.
    pub history: String,
    /// The instance's folder.
    pub folder: PathBuf,
}

impl Setup {
    /// The variable's name.
    pub const VARIABLE: &str = "BOREALIS_INSTANCE";
    /// Its value for a run that only checks or describes settings.
    pub const TRIAL: &str = "trial";
    /// Its value for a run of MySQL that only prints a new RSA key pair.
    pub const RSA_KEYS: &str = "rsa-keys";
    /// The variable with the key of the local files, in an encrypted cluster.
    pub const KEY_VARIABLE: &str = "BOREALIS_LOCAL_KEY";

    /// Its value.
    pub fn encode(&self) -> String {
        let folder = self.folder.display();
        format!(
            "{} {} {} {} {} {folder}",
            self.first_lsn, self.log_file_bytes, self.compares, self.role as u8, self.history
        )
    }

    /// The setup in such a value.
    pub fn decode(value: &str) -> Option<Setup> {
        let mut fields = value.splitn(6, ' ');
        Some(Setup {
            first_lsn: fields.next()?.parse().ok()?,
            log_file_bytes: fields.next()?.parse().ok()?,
            compares: fields.next()?.parse().ok()?,
            role: *[
                Role::Writer,
                Role::WriterWithReaders,
                Role::Reader,
                Role::OneOfSeveralWriters,
                Role::Upgrader,
            ]
            .get(fields.next()?.parse::<usize>().ok()?)?,
            history: fields.next()?.to_owned(),
            folder: fields.next()?.into(),
        })
    }
}
