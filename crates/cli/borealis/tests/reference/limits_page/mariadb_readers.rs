//! The limits of MariaDB's readers.

use compute_innodb::config;

use super::fixed::Row;
use super::quantities::{size, time};

const RENEWED: &str = "The reader is renewed.";
const STAGGERED: &str = "Each reader is renewed at 50% to 75% of it, or of `hold_bytes_max`.";

pub fn rows() -> Vec<Row> {
    vec![
        ("Lag, unless starts are slow", time(config::RENEWAL_LAG_MIN), RENEWED),
        (
            "Lag after repeated renewals",
            time(config::RENEWAL_BACKOFF_MAX),
            RENEWED,
        ),
        (
            "Binlog of one transaction",
            size(config::GROUP_BYTES_MAX as u64),
            RENEWED,
        ),
        (
            "Changed pages on the reader's disk",
            size(config::CHANGED_BYTES_MAX),
            STAGGERED,
        ),
        (
            "Time since the reader's start, if the volume has changed",
            time(config::POSITION_AGE_MAX),
            STAGGERED,
        ),
        (
            "Wait of a moving session for a reader to catch up",
            time(config::CATCH_UP_TIMEOUT),
            "The session does not move there.",
        ),
    ]
}
