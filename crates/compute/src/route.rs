//! Which groups a log record goes to: whole to every one that has a page which it changes or takes away, and to group 0 if there is none.

use std::collections::BTreeSet;

use engine::Touch;
use units::GroupId;

use crate::catalog::Catalog;

/// Where a record goes.
pub enum Route {
    /// To group 0, which has everything that it changes.
    Lead,
    /// To these groups, whole; with the touches that are not for the group.
    Groups(Vec<(GroupId, Vec<u32>)>),
}

/// The groups of the pages that a record changes, beside those of what it takes away.
pub fn route(touches: &[Touch], mut groups: BTreeSet<GroupId>, catalog: &Catalog) -> Route {
    let group_of = |touch: &Touch| match touch {
        Touch::Page { key, .. } => Some(catalog.stripes.group_of(*key)),
        Touch::Truncate { .. } | Touch::DropDatabase { .. } => None,
    };
    let of_pages: Vec<Option<GroupId>> = touches.iter().map(group_of).collect();
    groups.extend(of_pages.iter().flatten());
    // A record without pages goes to group 0.
    if groups.iter().all(|group| *group == GroupId::LEAD) {
        return Route::Lead;
    }
    let elsewhere = |group: GroupId| {
        let others = of_pages
            .iter()
            .zip(0..)
            .filter(|(of, _)| of.is_some_and(|of| of != group));
        (group, others.map(|(_, at)| at).collect())
    };
    Route::Groups(groups.into_iter().map(elsewhere).collect())
}
