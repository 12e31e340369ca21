//! What a process needs to speak to the storage nodes of its cluster.

use std::fmt;
use std::path::Path;

use units::ClusterId;

/// The cluster's secret. No message has it, and no log.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret([u8; 32]);

impl fmt::Debug for Secret {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Secret")
    }
}

impl Secret {
    /// A secret of these bytes.
    pub fn from_bytes(bytes: [u8; 32]) -> Secret {
        Secret(bytes)
    }

    /// From its file: 64 hexadecimal digits.
    pub fn read(file: &Path) -> Result<Secret, String> {
        let text = std::fs::read_to_string(file).map_err(|error| format!("{}: {error}", file.display()))?;
        let digits = text.trim().as_bytes();
        let mut secret = [0; 32];
        let malformed = || format!("{}: not 64 hexadecimal digits", file.display());
        if digits.len() != 64 {
            return Err(malformed());
        }
        for (byte, pair) in secret.iter_mut().zip(digits.as_chunks::<2>().0) {
            let pair = std::str::from_utf8(pair).map_err(|_| malformed())?;
            *byte = u8::from_str_radix(pair, 16).map_err(|_| malformed())?;
        }
        Ok(Secret(secret))
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

/// Who a process is, and how it proves to belong to its cluster.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// The cluster that both sides of a connection must belong to.
    pub cluster: ClusterId,
    /// What only the cluster's processes know.
    pub secret: Secret,
    /// For logs: `instance-1`, `storage-3`.
    pub name: String,
}
