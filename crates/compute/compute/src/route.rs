//! Which groups a log record goes to: whole to every one that has a page which it changes or takes away, and to group 0 if there is none.

use std::collections::{BTreeMap, BTreeSet};

use engine::Touch;
use units::{GroupId, Lsn};
use volume::{FlushParts, Share};
use wire_format::{Elsewhere, Item};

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

/// What the groups get of a flush that is being made.
#[derive(Default)]
pub struct Shares {
    lead: Share,
    others: BTreeMap<GroupId, Share>,
}

impl Shares {
    /// Puts a record, or a piece of one, where it goes.
    pub fn keep(&mut self, end: Lsn, item: Item, route: &Route) {
        let Route::Groups(groups) = route else {
            self.lead.items.push(item);
            return;
        };
        for (group, elsewhere) in groups {
            let share = if *group == GroupId::LEAD {
                &mut self.lead
            } else {
                self.others.entry(*group).or_default()
            };
            share.items.push(item.clone());
            if !elsewhere.is_empty() {
                let touches = elsewhere.clone();
                share.elsewhere.push(Elsewhere { end, touches });
            }
        }
    }

    /// A flush of which nothing else is known yet.
    pub fn into_flush(self) -> FlushParts {
        FlushParts {
            lead: self.lead,
            others: self.others.into_iter().collect(),
            ..FlushParts::default()
        }
    }
}
