//! WordPress, Django, mysql2 and Connector/Python write to MySQL during a failover, a crash and an online schema change.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON};
use mariadb_tests::Address;

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/applications");
/// `cargo xtask applications` installs them here.
const PACKAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/applications");
const PYTHON: &str = "/usr/bin/python3";
const PASSWORD: &str = "application";
const DATABASES: [&str; 3] = ["wordpress", "django", "drivers"];
const DRIVERS_TABLES: &str =
    "USE drivers; CREATE TABLE connector (id SERIAL PRIMARY KEY, text TEXT); CREATE TABLE mysql2 LIKE connector";
const INSTALLATION: &str = "weblog_title=Blog&user_name=owner&admin_password=owner&admin_password2=owner&pw_weak=on&admin_email=owner@example.org";
/// The upgrade compares all tables with the current schema.
const OLDER_SCHEMA: &str = "USE wordpress; SET sql_mode = ''; UPDATE wp_options SET option_value = 49752 WHERE option_name = 'db_version';
    ALTER TABLE wp_posts DROP KEY post_author; UPDATE wp_options SET option_value = 0 WHERE option_name = 'comment_previously_approved'";
const PAUSE: Duration = Duration::from_secs(2);

/// It is killed when this is dropped.
struct Process(Child);

/// Stores a text, and returns whether that was acknowledged.
type Store = Box<dyn FnMut(&str) -> Result<bool> + Send>;

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            eprintln!("stop an application: {error}");
        }
    }
}

fn command(cluster: &Cluster, line: &str) -> Command {
    let words = Vec::from_iter(line.split_whitespace());
    let mut command = Command::new(words[0]);
    command
        .args(&words[1..])
        .current_dir(SOURCES)
        .env("MYSQL_PWD", PASSWORD)
        .env("MYSQL_TCP_PORT", cluster.port().to_string());
    command
        .env("PYTHONPATH", format!("{PACKAGES}/python"))
        .env("NODE_PATH", format!("{PACKAGES}/node_modules"));
    command
}

fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "{command:?} has failed: {said}");
    Ok(said)
}

fn request(url: &str, arguments: &[&str]) -> Result<String> {
    output_of(
        Command::new("curl")
            .args(["-sS", "--fail-with-body", "--noproxy", "*", url])
            .args(arguments),
    )
}

/// Starts a web server, whose command has `ADDRESS` in it. Returns it with its URL.
fn serve(cluster: &Cluster, line: &str) -> Result<(Process, String)> {
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let server = Process(
        command(cluster, &line.replace("ADDRESS", &address.to_string()))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?,
    );
    cluster.wait_for("the web server", SOON, |_| Ok(TcpStream::connect(address).is_ok()))?;
    Ok((server, format!("http://{address}")))
}

fn posting(server: Process, url: String) -> Store {
    Box::new(move |text| {
        let _running = &server;
        Ok(request(
            &url,
            &[
                "-d",
                &format!("comment={text}&comment_post_ID=1&author=reader&email=reader@example.org"),
            ],
        )
        .is_ok())
    })
}

fn wordpress(cluster: &Cluster, admin: &Address) -> Result<Store> {
    let root = format!("{PACKAGES}/usr/share/wordpress");
    std::fs::copy(format!("{SOURCES}/wp-config.php"), format!("{root}/wp-config.php"))?;
    let (server, url) = serve(cluster, &format!("php -d sendmail_path=true -S ADDRESS -t {root}"))?;
    let page = request(&format!("{url}/wp-admin/install.php?step=2"), &["-d", INSTALLATION])?;
    ensure!(page.contains("Success!") && !page.contains("database error"), "{page}");
    admin.sql(OLDER_SCHEMA)?;
    let page = request(&format!("{url}/wp-admin/upgrade.php?step=1"), &[])?;
    ensure!(page.contains("Update Complete"), "{page}");
    ensure!(admin.sql("SHOW KEYS FROM wordpress.wp_posts")?.contains("post_author"));
    ensure!(request(&format!("{url}/?feed=rss2"), &[])?.contains("Hello world!"));
    Ok(posting(server, format!("{url}/wp-comments-post.php")))
}

fn django(cluster: &Cluster) -> Result<Store> {
    for migration in ["", "auth zero", ""] {
        output_of(&mut command(cluster, &format!("{PYTHON} shop.py migrate {migration}")))?;
    }
    let (server, url) = serve(cluster, &format!("{PYTHON} shop.py runserver --noreload ADDRESS"))?;
    Ok(posting(server, format!("{url}/register")))
}

/// It has one connection, and never opens another.
fn driver(cluster: &Cluster, line: &str) -> Result<Store> {
    let mut process = Process(
        command(cluster, line)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?,
    );
    let mut answers = BufReader::new(process.0.stdout.take().context("its output")?).lines();
    Ok(Box::new(move |text| {
        let Process(child) = &mut process;
        writeln!(child.stdin.as_mut().context("its input")?, "{text}")?;
        let answer = answers.next().context("the client has ended")??;
        ensure!(["ok", "1213", "1180"].contains(&answer.as_str()), "error {answer}");
        Ok(answer == "ok")
    }))
}

fn change_schema(cluster: &Cluster, admin: &Address) -> Result<()> {
    let line = format!(
        "perl {PACKAGES}/usr/bin/pt-online-schema-change --no-version-check --recursion-method=none --chunk-size=20 --execute"
    );
    let table = format!("h=127.0.0.1,P={},u=app,p={PASSWORD},D=drivers,t=mysql2", admin.port);
    output_of(command(cluster, &line).args(["--alter", "ADD extra INT DEFAULT 7", &table]))?;
    ensure!(admin.sql("SELECT MIN(extra) FROM drivers.mysql2")? == "7");
    Ok(())
}

/// Lets all applications write during an event. Insists that what was acknowledged is stored once, and that at most so many writes of each
/// have failed.
fn write_during(
    admin: &Address,
    stores: &mut [(&str, Store)],
    (name, failures_max): (&str, usize),
    event: impl Fn() -> Result<()>,
) -> Result<()> {
    let is_over = &AtomicBool::new(false);
    let write = |(query, store): &mut (&str, Store)| {
        let mut outcomes = Vec::new();
        while !is_over.load(Ordering::Relaxed) {
            let text = format!("{name}-{}", outcomes.len());
            outcomes.push((store(&text).context(query.to_owned())?, text));
            std::thread::sleep(PAUSE / 100);
        }
        let (stored, failures_count) = (
            admin.sql(query)?,
            outcomes.iter().filter(|(is_done, _)| !is_done).count(),
        );
        println!("{name}: {} writes, {failures_count} failed: {query}", outcomes.len());
        for (is_done, text) in &outcomes {
            let count = stored.lines().filter(|line| line == text).count();
            ensure!(
                (usize::from(*is_done)..=1).contains(&count),
                "{query} has {text} {count} times"
            );
        }
        ensure!(
            failures_count <= failures_max && outcomes.last().is_some_and(|(is_done, _)| *is_done),
            "{query}: {outcomes:?}"
        );
        Ok(())
    };
    std::thread::scope(|scope| {
        let writers = Vec::from_iter(stores.iter_mut().map(|store| scope.spawn(|| write(store))));
        std::thread::sleep(PAUSE);
        let outcome = event();
        std::thread::sleep(PAUSE);
        is_over.store(true, Ordering::Relaxed);
        writers
            .into_iter()
            .try_for_each(|writer| writer.join().expect("no client panics"))
            .and(outcome)
    })
}

fn main() -> Result<()> {
    let server = test_support::mysql_server().context("`cargo xtask applications` installs MySQL")?;
    // With a binlog, only a superuser could otherwise create the triggers of the schema change.
    let cluster = mysql_tests::up("applications", &server, &[("log_bin_trust_function_creators", "ON")])?;
    cluster.borealis(&["reader", "add"])?;
    let admin = Address::of(cluster.url())?;
    let databases =
        String::from_iter(DATABASES.map(|name| format!("CREATE DATABASE {name}; GRANT ALL ON {name}.* TO app;")));
    admin.sql(&format!(
        "CREATE USER app IDENTIFIED BY '{PASSWORD}'; GRANT PROCESS ON *.* TO app; {databases} {DRIVERS_TABLES}"
    ))?;
    let mut stores = [
        (
            "SELECT comment_content FROM wordpress.wp_comments",
            wordpress(&cluster, &admin)?,
        ),
        (
            "SELECT username FROM django.auth_user JOIN django.auth_user_groups ON user_id = auth_user.id",
            django(&cluster)?,
        ),
        (
            "SELECT text FROM drivers.connector",
            driver(&cluster, &format!("{PYTHON} connector.py"))?,
        ),
        ("SELECT text FROM drivers.mysql2", driver(&cluster, "node mysql2.js")?),
    ];
    let replace = |order: &[&str]| cluster.replace_writer_asking(order, |query| admin.sql(query));
    write_during(&admin, &mut stores, ("failover", 0), || replace(&["failover"]))?;
    write_during(&admin, &mut stores, ("crash", 1), || replace(&["kill", "writer"]))?;
    write_during(&admin, &mut stores, ("schema", 0), || change_schema(&cluster, &admin))?;
    stores
        .iter()
        .try_for_each(|(query, _)| mariadb_tests::readers::wait_until_equal(&cluster, &format!("{query} ORDER BY 1")))
}
