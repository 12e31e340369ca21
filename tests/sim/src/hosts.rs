//! The hosts and disks of the simulated nodes. The first groups are placed without regard to them, so their segments have to spread.

use units::Zone;
use volume::placement::Location;

use crate::names::{NODES, SPARES, zone_of};
use crate::random::Random;

/// A location for each node. Some are on the first host, whatever their zone. Half of the draws have fewer than six disks for certain.
pub(crate) fn draw_locations(random: &mut Random) -> Vec<Location> {
    let first_zone = Zone::ALL[random.below(3) as usize];
    let choices = 1 + random.below(2);
    let location = |node: usize| {
        if node < NODES && random.chance(300) {
            return Location {
                host: "first".to_owned(),
                zone: first_zone,
                disk: None,
            };
        }
        let zone = Zone::ALL[zone_of(node)];
        Location {
            host: format!("{zone}-{}", random.below(choices)),
            zone,
            disk: Some(random.below(choices).to_string()),
        }
    };
    (0..NODES + SPARES).map(location).collect()
}
