//! The Django project in `django/`, which uses psycopg2 and is served by Gunicorn, and an author who posts over HTTP.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Result, ensure};
use chaos::random::Random;
use serde_json::{Value, json};

use super::web_server::{WebServer, python};
use crate::database::Database;
use crate::journal::Journal;
use crate::meter::Meter;
use crate::site::Site;
use crate::worker::Worker;
use crate::{command, http};

/// Each topic knows the number of its posts.
pub const INVARIANT: &str =
    "SELECT bool_and(posts_count = (SELECT count(*) FROM forum_post WHERE topic_id = t.id)) FROM forum_topic t";
pub const FIRST_MIGRATION: &str = "0001";
pub const LAST_MIGRATION: &str = "0004";

const PROJECT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/django");
const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8001);
const PERIOD: Duration = Duration::from_millis(125);
/// Long posts make about 1 GB of WAL in two hours, so that storage which is never reclaimed shows beside the data.
const POST_BYTES: usize = 16 << 10;
const TOPICS_COUNT: u64 = 10;
const AUTHORS_COUNT: u64 = 100;

pub fn install(database: &Database) -> Result<()> {
    manage(database, &["migrate", "auth"])?;
    migrate(database, FIRST_MIGRATION)
}

/// Applies or reverts migrations until `target` is the last one.
pub fn migrate(database: &Database, target: &str) -> Result<()> {
    manage(database, &["migrate", "forum", target])
}

fn manage(database: &Database, arguments: &[&str]) -> Result<()> {
    let mut python = python(database, database);
    python.arg(format!("{PROJECT}/manage.py")).args(arguments);
    command::run(&format!("`manage.py {}`", arguments.join(" ")), &python).map(drop)
}

pub fn serve(site: &Site, journal: &Journal) -> Result<WebServer> {
    let mut python = python(&site.writer, &site.reader);
    python
        .args([
            "-m",
            "gunicorn",
            "--timeout=0",
            "--chdir",
            PROJECT,
            "--bind",
            &ADDRESS.to_string(),
        ])
        .arg("django.core.wsgi:get_wsgi_application()")
        .env("DJANGO_SETTINGS_MODULE", "forum.settings");
    WebServer::start(&mut python, ADDRESS, "forum.log", site, journal)
}

/// The author fails if the list of topics, which comes from a reader, shows a part of a transaction.
pub fn start_author(meter: Meter, seed: u64) -> Worker {
    let mut random = Random::of_part(seed, 2);
    Worker::spawn(meter.name, PERIOD, move || {
        let body = String::from_iter((0..POST_BYTES / 16).map(|_| format!("{:016x}", random.number())));
        let (topic, author) = (random.below(TOPICS_COUNT), random.below(AUTHORS_COUNT));
        let form = format!("topic=topic-{topic}&author=author-{author}&body={body}");
        if let Some(page) =
            meter.measure(|| http::post(ADDRESS, "/posts", &form).and_then(|_| http::get(ADDRESS, "/topics")))?
        {
            let topics: Value = serde_json::from_str(&page.body)?;
            ensure!(
                topics["miscounted"] == json!([]),
                "a reader's snapshot is inconsistent: {topics}"
            );
        }
        Ok(())
    })
}
