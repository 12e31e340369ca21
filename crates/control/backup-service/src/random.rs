//! Random numbers for the names and identities in a repository.

/// A random number from the operating system.
pub fn random() -> anyhow::Result<u64> {
    getrandom::u64().map_err(|error| anyhow::anyhow!("random bytes: {error}"))
}
