//! The rules at their edges. `tests/specification` and `tests/sim` cover their interleavings.

mod history;
mod members;
mod record;

use units::{Epoch, Lsn, VolumeId};

use crate::{Duty, History, Intent, Member, Opened, Record, Settings, Shared};

fn member(region: &str) -> Member {
    Member {
        region: region.to_owned(),
        cluster: "main".to_owned(),
        is_removed: false,
    }
}

/// The records of the primary `us` and the secondaries `eu` and `ap`.
fn regions() -> [Record; 3] {
    let names = ["us", "eu", "ap"];
    let shared = Shared {
        id: "database".to_owned(),
        history: History::new("us".to_owned()),
        members: names.map(|name| (format!("{name}-1"), member(name))).into(),
        settings: Settings::default(),
    };
    names.map(|name| Record::new(name.to_owned(), format!("{name}-1"), shared.clone()))
}

fn opened(epoch: u64, end: u64) -> Opened {
    Opened {
        volume: VolumeId::from_bytes([1; 16]),
        epoch: Epoch::from_raw(epoch),
        end: Lsn::from_raw(end),
        written_at_us: 0,
    }
}

fn fail_over(record: &mut Record, opened: Opened) {
    record.request(Intent::Failover).unwrap();
    assert_eq!(record.begin(opened), Duty::Write);
}

fn switch_over(record: &mut Record, to: &str, opened: Opened) {
    record.request(Intent::Switchover(to.to_owned())).unwrap();
    assert_eq!(record.begin(opened), Duty::HandOver(to.to_owned()));
    assert!(record.hand_over(opened, to, record.volume_history.current().epoch, opened.end));
}
