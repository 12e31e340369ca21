//! What an engine leaves out of a copied snapshot although the volume has it, such as a log of its own.

use std::collections::BTreeMap;

use units::ForkKey;

/// Rewrites a file in place, from its beginning. It gets the bytes that it has not completed yet, and whether they reach the file's end.
/// It returns how many of them it has completed, which at the end must be all.
pub type FileFilter = Box<dyn FnMut(&mut [u8], bool) -> usize>;

/// See the module.
#[derive(Default)]
pub struct CopyRules {
    /// The names of the catalog's values that are left out.
    pub omitted_values: &'static [&'static str],
    /// The files that are rewritten.
    pub files: BTreeMap<ForkKey, FileFilter>,
}
