//! Objects that end by themselves: their names say when.

/// The folder of the objects that links lead to.
pub(crate) const SHARES: &str = "shares";
/// The folder of the leases of restores.
pub(crate) const LEASES: &str = "leases";
/// The folder of the mark of a running backup process.
pub(crate) const WRITERS: &str = "writers";

/// The name of one that ends with this second since 1970.
pub(crate) fn name(folder: &str, end_seconds: u64, random: u64) -> String {
    format!("{folder}/{end_seconds:012}-{random:016x}")
}

/// The numbers in a name of twelve digits, a dash, and sixteen of base 16.
pub(crate) fn numbers(name: &str) -> Option<(u64, u64)> {
    let (number, random) = name.split_once('/')?.1.split_once('-')?;
    let random = u64::from_str_radix(random.get(..16)?, 16).ok()?;
    Some((number.parse().ok().filter(|_| number.len() == 12)?, random))
}

/// The last microsecond in which the object of this name counts.
pub(crate) fn end_us(name: &str) -> Option<u64> {
    numbers(name).map(|(seconds, _)| seconds * 1_000_000 + 999_999)
}
