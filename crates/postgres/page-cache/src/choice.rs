//! Which pages a new PostgreSQL takes into its buffers first, and in which order.

use units::PageKey;

/// As many of these pages as there is room for, those of one database next to each other, and shared ones first. Relations that have
/// fewest of them come first: an index before its table.
pub fn choose(mut pages: Vec<PageKey>, mut room: usize) -> Vec<PageKey> {
    pages.sort_unstable();
    let mut relations: Vec<&[PageKey]> = pages
        .chunk_by(|one, next| one.fork.relation == next.fork.relation)
        .collect();
    relations.sort_by_key(|pages| pages.len());
    for pages in &mut relations {
        *pages = &pages[..pages.len().min(room)];
        room -= pages.len();
    }
    relations.retain(|pages| !pages.is_empty());
    relations.sort_by_key(|pages| pages[0].fork.relation.database);
    relations.concat()
}

#[cfg(test)]
mod tests {
    use units::RelationKey;

    use super::*;

    fn pages(database: u32, relation: u32, count: u32) -> Vec<PageKey> {
        let relation = RelationKey {
            tablespace: 1663,
            database,
            relation,
        };
        (0..count).map(|block| relation.fork(0).page(block)).collect()
    }

    #[test]
    fn small_relations_come_first_in_each_database_and_the_largest_is_cut() {
        let (table, index, other) = (pages(5, 1, 10), pages(5, 2, 3), pages(4, 3, 4));
        let mut all = [&table[..], &index, &other].concat();
        all.reverse();
        assert_eq!(choose(all.clone(), 100), [&other[..], &index, &table].concat());
        assert_eq!(choose(all.clone(), 9), [&other[..], &index, &table[..2]].concat());
        assert_eq!(choose(all.clone(), 3), index);
        assert_eq!(choose(all, 0), []);
    }
}
