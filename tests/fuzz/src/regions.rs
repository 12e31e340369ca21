//! The messages between the epoch holders of two regions.

use std::time::Duration;

use global_state::peer::{Call, Event, Question, Update};
use global_state::progress::Progress;
use global_state::protocol::Order;
use global_state::{History, Intent, Member, Opened, Record, Settings, Shared};
use serde_json::json;
use units::{Epoch, Lsn, VolumeId};

const END: Lsn = Lsn::from_raw(1000);

/// No message makes a later decision panic.
pub(crate) fn decode(data: &[u8]) {
    _ = serde_json::from_slice::<Call>(data);
    match serde_json::from_slice(data) {
        Ok(Event::Shared(shared)) => {
            let mut record = record_of("us");
            record.merge(&shared);
            fail_over(&mut record, 32);
        }
        Ok(Event::Update(update)) => {
            let (mut progress, now) = (Progress::default(), Duration::from_secs(1));
            progress.note_secondaries(Duration::ZERO, vec!["eu".to_owned()]);
            progress.note_durable(Duration::ZERO, Epoch::ZERO, END);
            progress.note_report(now, "eu", &update.report);
            _ = (progress.lags(now), progress.hold(now, 100));
            assert!(progress.acknowledge(now, Some(now), END) <= END);
        }
        _ => {}
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut record = record_of("eu");
    fail_over(&mut record, 17);
    let messages = [
        json!(Event::Shared(record.shared)),
        json!(Event::Update(Update::default())),
        json!(Call(1, Question::Order(Order::SetRpo(Some(5000))))),
    ];
    messages.map(|message| message.to_string().into_bytes()).into()
}

fn record_of(region: &str) -> Record {
    let member = |region: &str| Member {
        region: region.to_owned(),
        cluster: "main".to_owned(),
        is_removed: false,
    };
    let shared = Shared {
        id: "shop".to_owned(),
        history: History::new("us".to_owned()),
        members: ["us", "eu"].map(|region| (region.to_owned(), member(region))).into(),
        settings: Settings::default(),
    };
    Record::new(region.to_owned(), region.to_owned(), shared)
}

fn fail_over(record: &mut Record, epoch: u64) {
    _ = record.request(Intent::Failover);
    record.begin(Opened {
        volume: VolumeId::from_bytes([1; 16]),
        epoch: Epoch::from_raw(epoch),
        end: END,
        written_at_us: 0,
    });
}
