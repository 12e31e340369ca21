//! Pooled sessions give the answers of dedicated connections to stock PostgreSQL, message by message.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::exposition::scrape;
use harness::wire::{Wire, execute, parse, query, sync};
use harness::{Cluster, Major, Ports, SOON, postgresql_major};
use serde_json::json;
use stock_postgresql::{Scratch, Server};
use test_support::{scaled, seed};

pub const TENANTS: &str = include_str!("tenants.sql");
const SESSIONS_COUNT: usize = 16;
const PID: &str = "SELECT 'pid=' || pg_backend_pid()";

/// `{tenant}` stands for the session's tenant, `{n}` for a number from 1 to 99. A statement without `{n}` may also be prepared.
const STATEMENTS: &[&str] = &[
    "SELECT body FROM notes",
    "SELECT my_notes()",
    "SELECT opens()",
    "SELECT price()",
    "SELECT first_id('{tenant}.prices')",
    "SELECT labelled('red')",
    "SELECT caller() || tenant()",
    "SELECT extract(epoch FROM timestamptz '01/02/2026 09:00')",
    "SELECT '{tenant}'::own_name",
    "SELECT '2026-01-01'::midnight",
    "SELECT 'nobody'::text::own_name -- fails",
    "INSERT INTO events DEFAULT VALUES RETURNING owner",
    "INSERT INTO claims VALUES ('{tenant}') ON CONFLICT DO NOTHING",
    "INSERT INTO visits VALUES ('{tenant}') ON CONFLICT DO NOTHING",
    "INSERT INTO routed VALUES ('{tenant}') RETURNING tableoid::regclass",
    "INSERT INTO routed_own VALUES ('{tenant}')",
    "UPDATE prices SET amount = amount + 0.{n} RETURNING amount",
    "DO $$ DECLARE l label := 'red'; t text; BEGIN t := l; ASSERT t = '{tenant}'; END $$",
    "SELECT nextval('numbers')",
    "SELECT currval('numbers') || ' ' || lastval()",
    "SELECT setval('numbers', {n}) || ' ' || lastval()",
    "SELECT random()",
    "SELECT 1 / floor(random()) -- fails",
    "SELECT setseed(0.{n})",
    "SET seed = -0.{n}",
    "SELECT concat_ws(' ', user, session_user, current_schemas(true), current_setting('work_mem'), current_setting('app.extra', true))",
    "SELECT concat_ws(' ', current_setting('tcp_keepalives_idle'), current_setting('tcp_user_timeout'))",
    "SELECT concat_ws(' ', show_limit(), tenant() % 't1', hstore(prices), 'T1'::citext = tenant()::citext) FROM prices",
    "SELECT digest(tenant() || {n}, 'sha1')",
    "SELECT ('978-0-393-04002-' || ({n} % 10 * isn_weak(true)::int)::text)::isbn13::text || isn_weak(false)",
    "SELECT isn_weak()",
    "SELECT pg_advisory_lock_shared({n}) || ' ' || pg_advisory_unlock_shared({n})",
    "SELECT string_agg(name, ' ' ORDER BY name) FROM pg_prepared_statements",
];
/// Further statements, each with the first version that has it.
const LATER_STATEMENTS: &[(Major, &str)] = &[
    (Major::V16, "SELECT random_normal({n}, 2.5)"),
    (Major::V16, "SELECT pg_input_is_valid('{tenant}', 'own_name')"),
    (
        Major::V17,
        "SELECT concat_ws(' ', random(-{n}, {n}), random(-1, {n}0000000000), random(-0.{n}, 1e30))",
    ),
    (Major::V17, "SELECT random({n}, 0) -- fails"),
    (Major::V17, "SELECT random(0.5, 'NaN') -- fails"),
];
/// Only sessions of [`Style::Set`] run these, so that the others keep equal settings.
const CHANGES: &[&str] = &[
    "SET work_mem = '{n}MB'",
    "SELECT set_config('app.extra', '{n}', false)",
    "SELECT set_config('work_mem', '{n}MB', false) || 1 / floor(random()) -- fails",
    "SELECT set_limit(0.{n})",
    "SET bytea_output = escape",
    "SET tcp_keepalives_idle = 1{n}",
    "SET tcp_user_timeout = {n}00000",
    "RESET tcp_keepalives_idle",
    "RESET tcp_user_timeout",
];

/// How a session tells the server its tenant.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Style {
    /// Once, for the session.
    Set,
    /// In each transaction, so that all such sessions look alike between transactions.
    SetLocal,
}

/// A number below `limit` that follows from the seed of the run and from `key`.
fn draw(key: (usize, usize), limit: usize) -> usize {
    BuildHasherDefault::<DefaultHasher>::new().hash_one((seed(), key)) as usize % limit
}

/// The same session on both servers.
struct Twins {
    number: usize,
    wires: [Wire; 2],
    style: Style,
    /// The statement that each transaction begins with.
    preamble: String,
    prepared: Vec<usize>,
    draws_count: usize,
    /// The backend of the pooled session's last transaction.
    pid: u32,
}

impl Twins {
    fn open(ports: [u16; 2], number: usize) -> Result<Twins> {
        let login = if number % 8 < 6 { "app" } else { "batch" };
        let [pooled, stock] =
            ports.map(|port| Wire::open(&format!("postgres://{login}:secret@127.0.0.1:{port}/postgres")));
        let mut twins = Twins {
            number,
            wires: [pooled?, stock?],
            style: [Style::Set, Style::SetLocal][number % 2],
            preamble: "SELECT 1".to_owned(),
            prepared: Vec::new(),
            draws_count: 0,
            pid: 0,
        };
        let tenant = format!("t{number}");
        let settings = [
            ("app.tenant", tenant.as_str()),
            ("search_path", &format!("{tenant}, public")),
            ("role", [&tenant, "none"][twins.draw(2)]),
            ("TimeZone", ["UTC", "Asia/Tokyo", "America/Lima"][twins.draw(3)]),
            ("DateStyle", ["ISO, MDY", "German, DMY"][twins.draw(2)]),
        ];
        let is_local = twins.style == Style::SetLocal;
        let calls = settings.map(|(name, value)| format!("set_config('{name}', '{value}', {is_local})"));
        let choose_tenant = format!("SELECT {}", calls.join(" || "));
        // Only sessions with the same libraries share backends.
        let start =
            "SELECT concat(show_limit(), isn_weak(), ''::hstore, 'a'::citext = 'A', digest('', 'md5'), caller(),
            setseed(0.5), nextval('numbers'))";
        twins.compare(&query(&format!("{PID}; {choose_tenant}; {start}")), false)?;
        if is_local {
            twins.preamble = choose_tenant;
        }
        Ok(twins)
    }

    fn draw(&mut self, limit: usize) -> usize {
        self.draws_count += 1;
        draw((self.number, self.draws_count), limit)
    }

    /// Runs one transaction: as a simple query, with the unnamed statement, or with a named one.
    fn step(&mut self) -> Result<()> {
        let changes = if self.style == Style::Set { CHANGES } else { &[] };
        let mut templates = [STATEMENTS, changes].concat();
        let later = LATER_STATEMENTS
            .iter()
            .filter(|(since, _)| *since <= postgresql_major());
        templates.extend(later.map(|(_, text)| text));
        let index = self.draw(templates.len());
        let text = templates[index]
            .replace("{tenant}", &format!("t{}", self.number))
            .replace("{n}", &(1 + self.draw(99)).to_string());
        let unnamed = |text: &str| [parse("", text), execute("")].concat();
        let begin = [unnamed(PID), unnamed(&self.preamble)].concat();
        let request = match self.draw(4) {
            0 => query(&format!("{PID}; {}; {text}", self.preamble)),
            protocol if protocol == 1 || templates[index].contains("{n}") => [begin, unnamed(&text), sync()].concat(),
            _ => {
                let (name, mut request) = (format!("s{index}"), begin);
                if !self.prepared.contains(&index) {
                    self.prepared.push(index);
                    request.extend(parse(&name, &text));
                }
                [request, execute(&name), sync()].concat()
            }
        };
        self.compare(&request, text.ends_with("-- fails"))
    }

    fn compare(&mut self, request: &[u8], should_fail: bool) -> Result<()> {
        let place = format!(
            "seed {}, session {}, {:?}",
            seed(),
            self.number,
            String::from_utf8_lossy(request)
        );
        let [pooled, stock] = self.wires.each_mut().map(|wire| {
            wire.send(request)?;
            let answer = wire.answer()?;
            let parts = answer
                .split_once("pid=")
                .and_then(|(before, rest)| Some((before, rest.split_once(',')?)));
            let (before, (pid, after)) = parts.with_context(|| format!("{place}: {answer}"))?;
            anyhow::Ok((pid.parse::<u32>()?, format!("{before}{after}")))
        });
        let ((pid, pooled), (_, stock)) = (pooled?, stock?);
        ensure!(
            stock.contains(", E ") == should_fail,
            "{place}: stock PostgreSQL answers {stock}"
        );
        ensure!(pooled == stock, "{place}\npooled: {pooled}\n stock: {stock}");
        self.pid = pid;
        Ok(())
    }
}

/// Each transaction runs on another backend than the session's last one, and most follow a transaction of another session.
fn on_used_backends(sessions: &mut [Twins]) -> Result<()> {
    let steps_count = scaled(1000, 30_000);
    let mut last_users: BTreeMap<_, _> = sessions.iter().map(|session| (session.pid, session.number)).collect();
    let (mut moves_count, mut follows_count) = (0, 0);
    for step in 0..steps_count {
        let session = &mut sessions[draw((usize::MAX, step), sessions.len())];
        // The pool may offer the last backend again after others have used it. Such a transaction is compared, but is no move.
        for _ in 0..10 {
            let before = session.pid;
            session.step()?;
            let last_user = last_users.insert(session.pid, session.number);
            if session.pid != before {
                moves_count += 1;
                follows_count += usize::from(last_user.is_some_and(|user| user != session.number));
                break;
            }
        }
    }
    ensure!(
        moves_count == steps_count,
        "only {moves_count} of {steps_count} steps changed backends"
    );
    ensure!(
        steps_count / 2 < follows_count,
        "only {follows_count} steps followed another session"
    );
    Ok(())
}

/// Each transaction runs after the session's last backend has exited.
fn on_fresh_backends(cluster: &Cluster, sessions: &mut [Twins]) -> Result<()> {
    let has_exited = |session: &Twins| !Path::new(&format!("/proc/{}", session.pid)).exists();
    for _ in 0..scaled(6, 60) {
        cluster.wait_for("idle backends to exit", SOON, |_| Ok(sessions.iter().all(has_exited)))?;
        sessions.iter_mut().try_for_each(Twins::step)?;
    }
    // A function of an extension changes a setting in the first transaction of a backend.
    let session = &mut sessions[0];
    for text in ["SELECT set_limit(0.68)", "SELECT show_limit()"] {
        cluster.wait_for("its backend to exit", SOON, |_| Ok(has_exited(session)))?;
        session.compare(&query(&format!("{PID}; {text}")), false)?;
    }
    Ok(())
}

/// All sessions run at once, until they have also been multiplexed.
fn multiplexed(cluster: &Cluster, sessions: &mut [Twins]) -> Result<()> {
    let status = cluster.status()?;
    let metrics = status["proxy"]["metrics"].as_str().context("its address")?;
    let (was_multiplexed, began) = (AtomicBool::new(false), Instant::now());
    let run = |session: &mut Twins| {
        while !was_multiplexed.load(Relaxed) {
            ensure!(began.elapsed() < SOON, "no sessions were multiplexed");
            session.step()?;
            was_multiplexed.fetch_or(2.0 < scrape(metrics)?.total("proxy_connections_guests"), Relaxed);
        }
        (0..scaled(100, 3000)).try_for_each(|_| session.step())
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = sessions
            .iter_mut()
            .map(|session| scope.spawn(|| run(session)))
            .collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().expect("it does not panic"))
    })
}

#[test]
fn sessions_that_change_backends_give_the_answers_of_dedicated_stock_connections() -> Result<()> {
    let cluster = Cluster::up("differential", &["shared_buffers=16MB", "timezone=UTC"])?;
    let (scratch, stock_ports) = (Scratch::new("differential"), Ports::take());
    let ports = [cluster.port(), stock_ports.endpoint()];
    let settings = format!("listen_addresses = '127.0.0.1'\nport = {}\ntimezone = UTC", ports[1]);
    let stock = Server::initdb(scratch.path("data"), &[], &settings);
    stock.start();
    let calls: String = (0..3 * SESSIONS_COUNT)
        .map(|number| format!("CALL add_tenant({number});"))
        .collect();
    for url in [
        cluster.url(),
        &format!("postgres://postgres@127.0.0.1:{}/postgres", ports[1]),
    ] {
        cluster.sql_at(url, &format!("{TENANTS}{calls}"))?;
    }
    let mut numbers = 0..;
    let mut sessions_with = |proxy| {
        cluster.configure_proxy(proxy)?;
        let numbers = numbers.by_ref().take(SESSIONS_COUNT);
        numbers
            .map(|number| Twins::open(ports, number))
            .collect::<Result<Vec<_>>>()
    };
    on_used_backends(&mut sessions_with(
        json!({ "moves_always": true, "idle_ms_max": 600_000 }),
    )?)?;
    on_fresh_backends(&cluster, &mut sessions_with(json!({ "idle_ms_max": 1 }))?)?;
    let few_backends = json!({ "moves_always": false, "idle_ms_max": 600_000, "backends_max": 3 });
    multiplexed(&cluster, &mut sessions_with(few_backends)?)
}
