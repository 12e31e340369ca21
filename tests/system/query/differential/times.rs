//! Every function of time, for the hours around the changes of a zone's offset.

use anyhow::{Context, Result, ensure};
use chaos::random::Random;
use test_support::{scaled, seed};

use super::grammar::UNITS;
use super::servers::Servers;
use crate::query::answers::{Order, force, same_rows};
use crate::query::pages::Pages;

/// They change at midnight, by half an hour, by a whole day, and by a rule alone.
const ZONES: [&str; 5] = [
    "America/Sao_Paulo",
    "Australia/Lord_Howe",
    "Pacific/Apia",
    "Europe/Dublin",
    "AAA3:30BBB,M3.2.0/0,M11.1.0/0",
];

/// The days of the first, the largest and four other changes of the session's zone, and one day in any case.
const TABLE: &str = "DROP TABLE IF EXISTS times;
    CREATE TABLE times AS
    WITH days AS (
      SELECT day, abs(extract(timezone FROM day + interval '24 h') - extract(timezone FROM day)) AS change
      FROM generate_series(timestamptz '1901-01-01 00:00+00', '2045-01-01', '24 h') day),
    changes AS (SELECT * FROM days WHERE change <> 0),
    chosen AS (
      (SELECT day FROM changes ORDER BY day LIMIT 1) UNION (SELECT day FROM changes ORDER BY change DESC LIMIT 1)
      UNION (SELECT day FROM changes ORDER BY random() LIMIT 4) UNION SELECT '2020-12-31 00:00+00')
    SELECT row_number() OVER () AS id, zoned, zoned AT TIME ZONE 'UTC' AS local, (zoned AT TIME ZONE 'UTC')::date AS day
    FROM chosen, generate_series(-36, 84) step, LATERAL (SELECT day + step * interval '30 min' - step % 2 * interval '1 us') t (zoned)";

pub fn check(servers: &Servers) -> Result<()> {
    let mut others = servers.admin.rows(
        "SELECT name FROM pg_timezone_names WHERE name ~ '^[A-Z].*/' ORDER BY 1",
        "",
    )?;
    Random::new(seed()).shuffle(&mut others);
    let zones = ZONES
        .into_iter()
        .chain(others.iter().map(String::as_str).take(scaled(1, usize::MAX)));
    for (turn, zone) in zones.enumerate() {
        servers.admin.sql(&format!(
            "BEGIN; SET LOCAL timezone = '{zone}'; SELECT setseed(0.{}); {TABLE}; COMMIT",
            seed()
        ))?;
        servers.catch_up()?;
        let session = [&servers.writer, &servers.reader][turn / 2 % 2];
        force(session, ["storage", "local"][turn % 2])?;
        session.sql(&format!("SET timezone = '{zone}'"))?;
        for keys in keys(zone) {
            let query = format!("SELECT id, {keys} FROM times GROUP BY id, {keys}");
            same_rows(session, &query, Order::Any).context(zone.to_owned())?;
            let pages = Pages::of(session, &query)?;
            ensure!(
                pages.aggregate_scans == 1 && pages.handed_back == 0,
                "{zone}: {query}: {pages:?}"
            );
        }
        session.sql("RESET timezone")?;
    }
    Ok(())
}

fn keys(zone: &str) -> Vec<String> {
    let each = |units: &[&str], call: &str| Vec::from_iter(units.iter().map(|unit| call.replace('#', unit))).join(", ");
    let mut keys = vec![
        each(
            &UNITS[..8],
            "date_trunc('#', zoned), date_trunc('#', local), date_trunc('#', day)",
        ),
        each(&UNITS, "extract(# FROM zoned), extract(# FROM local)"),
        each(
            &UNITS[3..],
            "extract(# FROM day), date_part('#', zoned), date_part('#', local)",
        ),
        "zoned::date, zoned::timestamp, local::timestamptz, day::timestamptz, date_bin('100 min', zoned, '1999-01-01')"
            .to_owned(),
    ];
    if ZONES[4] != zone {
        keys.push(format!(
            "zoned AT TIME ZONE '{zone}', local AT TIME ZONE '{zone}', date_trunc('day', zoned, 'Asia/Beirut')"
        ));
    }
    keys
}
