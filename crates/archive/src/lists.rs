//! Finds and reads an archive's lists.

use object_store::Store;

use crate::catalog::Catalog;
use crate::error::ArchiveError;
use crate::format::List;
use crate::objects::{damaged, decode, present};

/// Lists that may be lost before nothing lower is looked for.
const UNREAD_MAX: usize = 4096;

impl Catalog {
    /// The archive in a store. A list that is lost costs its own round and what stands on that, no more.
    pub fn load(store: &dyn Store) -> Result<Catalog, ArchiveError> {
        let (lowest, mut number) = numbers(store)?;
        let (mut catalog, mut older) = (Catalog::default(), Vec::new());
        while lowest.max(catalog.list.first) <= number && catalog.unread.len() < UNREAD_MAX {
            match read(store, number) {
                Ok(mut list) => {
                    older.push(std::mem::take(&mut list.rounds));
                    if catalog.list.number == 0 {
                        catalog.list = list;
                    }
                    number -= List::reach(number);
                }
                Err(lost @ (ArchiveError::Missing(_) | ArchiveError::Damaged { .. })) => {
                    catalog.unread.push(lost);
                    number -= 1;
                }
                Err(error) => return Err(error),
            }
        }
        if let (0, Some(lost)) = (catalog.list.number, catalog.unread.first()) {
            return Err(lost.clone());
        }
        let (rounds, first) = (older.into_iter().rev().flatten(), catalog.list.first);
        catalog.list.rounds = rounds.filter(|round| first <= round.number).collect();
        catalog.check();
        Ok(catalog)
    }
}

/// The number of the list that has this name.
pub(crate) fn number_of(name: &str) -> Option<u64> {
    let digits = name.strip_prefix(List::FOLDER)?.strip_prefix('/')?.get(..12)?;
    digits.parse().ok()
}

/// The numbers of the whole lists among these names.
pub(crate) fn whole(names: &[String]) -> impl Iterator<Item = u64> {
    let exact = |name: &String| number_of(name).filter(|number| List::name(*number) == *name);
    names.iter().filter_map(exact)
}

/// The lowest number that a list may have, and that of the newest one; zero if there is none.
pub(crate) fn numbers(store: &dyn Store) -> Result<(u64, u64), ArchiveError> {
    let names = store.list(List::FOLDER)?;
    let mut newest = whole(&names).max().unwrap_or(0);
    // A store may not name the last ones yet.
    while store.get(&List::name(newest + 1))?.is_some() {
        newest += 1;
    }
    Ok((whole(&names).min().unwrap_or(1).max(1), newest))
}

fn read(store: &dyn Store, number: u64) -> Result<List, ArchiveError> {
    let name = List::name(number);
    let list: List = decode(&name, present(store, &name)?)?;
    match list.number == number {
        true => Ok(list),
        false => Err(damaged(&name, "it has the number of another list")),
    }
}
