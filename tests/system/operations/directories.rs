//! A cluster's directory is a thing of its own: wherever it is put, under whatever name and owner, beside its original or without,
//! it opens with everything that was in it.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, bail, ensure};
use harness::{Cluster, Ports, kill_everything, new_directory, program, random_below};
use serde_json::Value;

/// An ordinary user that every system has.
const NOBODY: u32 = 65534;

/// Tables of every kind of content, with indexes, long values and a sequence.
const TABLES: &str = "\
CREATE TABLE accounts (id int PRIMARY KEY, owner text, balance numeric);
INSERT INTO accounts SELECT n, md5(n::text), n * 1.25 FROM generate_series(1, 20000) n;
CREATE INDEX ON accounts (owner);
CREATE TABLE letters (id bigserial PRIMARY KEY, body text);
INSERT INTO letters (body) SELECT string_agg(md5((n * m)::text), '') FROM generate_series(1, 200) n, generate_series(1, 200) m GROUP BY n;
CREATE TABLE moves (at int, written int);";
/// One line for each table: rows, and a sum over what is in them.
const CHECKSUMS: &str = "\
SELECT 'accounts', count(*), sum(hashtextextended(a::text, 0)) FROM accounts a
UNION ALL SELECT 'letters', count(*), sum(hashtextextended(l::text, 0)) FROM letters l
UNION ALL SELECT 'moves', count(*), sum(hashtextextended(m::text, 0)) FROM moves m ORDER BY 1";

/// Where a test's directories are.
struct Folder {
    path: PathBuf,
}

impl Folder {
    fn new(name: &str) -> Folder {
        Folder {
            path: new_directory(name),
        }
    }

    fn join(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        crash_check::tear_down(&self.path);
        if !std::thread::panicking() {
            // What cannot be removed from a temporary directory is a nuisance, not a failed test.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// A cluster's directory, wherever it is just now. Its cluster goes down when this is dropped.
struct Directory {
    path: PathBuf,
    /// Whoever gives the orders; `None`: this test's own user.
    user: Option<u32>,
    ports: Ports,
}

impl Directory {
    fn new(path: PathBuf) -> Directory {
        Directory {
            path,
            user: None,
            ports: Ports::take(),
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        // Another user has no way to this build, but the directory has brought its own program.
        let program = match self.user {
            Some(_) => self.path.join("bin/borealis"),
            None => program(),
        };
        let mut command = Command::new(program);
        command
            .arg("--dir")
            .arg(&self.path)
            .args(arguments)
            .stdin(Stdio::null());
        if let Some(user) = self.user {
            command.uid(user).gid(user).current_dir("/").env("HOME", "/");
        }
        command
    }

    fn output(&self, arguments: &[&str]) -> Result<Output> {
        self.command(arguments)
            .output()
            .with_context(|| format!("borealis {arguments:?}"))
    }

    fn run(&self, arguments: &[&str]) -> Result<String> {
        let output = self.output(arguments)?;
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        if !output.status.success() {
            let error = String::from_utf8_lossy(&output.stderr);
            bail!("borealis {arguments:?} in {}: {said}{error}", self.path.display());
        }
        Ok(said)
    }

    /// The first start, on ports that no other test takes.
    fn make(&self) -> Result<()> {
        let port = self.ports.endpoint().to_string();
        self.run(&["up", "--port", &port, "--ports", &self.ports.of_daemons()])?;
        self.sql(TABLES).map(drop)
    }

    /// What a refused `up` says.
    fn refusal(&self) -> Result<String> {
        let output = self.output(&["up"])?;
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(!output.status.success(), "it is up: {output:?}");
        Ok(said)
    }

    fn sql(&self, statements: &str) -> Result<String> {
        let text = self.run(&[
            "psql",
            "--",
            "-X",
            "-q",
            "-A",
            "-t",
            "-v",
            "ON_ERROR_STOP=1",
            "-c",
            statements,
        ])?;
        Ok(text.trim().to_owned())
    }

    fn status(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.run(&["status", "--json"])?)?)
    }

    fn port(&self) -> Result<u16> {
        let cluster: Value = serde_json::from_slice(&fs::read(self.path.join("cluster.json"))?)?;
        let port = cluster["port"].as_u64().context("a port")?;
        Ok(u16::try_from(port)?)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if let Err(error) = self.run(&["down"]) {
            eprintln!("{error:#}");
        }
    }
}

/// A program that must succeed.
fn tool(name: &str, arguments: &[&dyn AsRef<std::ffi::OsStr>]) -> Result<()> {
    let output = Command::new(name).args(arguments.iter().map(AsRef::as_ref)).output()?;
    ensure!(
        output.status.success(),
        "{name}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// As `git` does, and some backups: what is empty is left out.
fn remove_empty_folders(below: &Path) -> Result<()> {
    tool(
        "find",
        &[&below, &"-mindepth", &"1", &"-type", &"d", &"-empty", &"-delete"],
    )
}

/// Has the whole tree belong to a user, or to the one that root's clusters run as.
fn give_to(user: Option<u32>, tree: &Path) -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let owner = user.map_or("postgres:postgres".to_owned(), |user| format!("{user}:{user}"));
    tool("chown", &[&"-R", &owner, &tree])
}

#[test]
fn moves_of_every_kind_change_nothing() -> Result<()> {
    let moves_count: usize = test_support::scaled(5, 10);
    let folder = Folder::new("moves");
    let mut directory = Directory::new(folder.join("first"));
    directory.make()?;
    for number in 0..moves_count {
        let written = format!("INSERT INTO moves VALUES ({number}, (SELECT count(*) FROM moves)) RETURNING at");
        directory.sql(&written)?;
        if number == moves_count / 2 {
            stop_amid_load(&directory)?;
            directory.run(&["up"])?;
        }
        let before = directory.sql(CHECKSUMS)?;
        directory.run(&["down"])?;
        let next = folder.join(&number.to_string());
        let user = (number % 4 == 3 && rustix::process::geteuid().is_root()).then_some(NOBODY);
        match number % 4 {
            0 => fs::rename(&directory.path, &next)?,
            1 => tool("cp", &[&"-a", &directory.path, &next])?,
            // As root restores a backup: everything is root's.
            2 => tool("cp", &[&"-r", &directory.path, &next])?,
            _ => {
                let archive = folder.join("backup.tar");
                tool("tar", &[&"-C", &directory.path, &"-cf", &archive, &"."])?;
                fs::create_dir(&next)?;
                tool("tar", &[&"-C", &next, &"-xf", &archive])?;
                give_to(user, &next)?;
            }
        }
        remove_empty_folders(&next)?;
        if directory.path.exists() {
            fs::remove_dir_all(&directory.path)?;
        }
        // Whoever takes over from another user gets the files, too.
        if directory.user.is_some() {
            give_to(user, &next)?;
        }
        (directory.path, directory.user) = (next, user);
        directory.run(&["up"])?;
        let after = directory.sql(CHECKSUMS)?;
        ensure!(before == after, "move {number}:\n{before}\nbecame\n{after}");
        ensure!(directory.port()? == directory.ports.endpoint(), "its port was free");
    }
    let written =
        directory.sql("SELECT string_agg(at || ':' || written, ' ' ORDER BY at) FROM moves WHERE at < 100")?;
    let expected: Vec<String> = (0..moves_count).map(|number| format!("{number}:{number}")).collect();
    ensure!(written == expected.join(" "), "{written}");
    Ok(())
}

/// `down` while somebody writes.
fn stop_amid_load(directory: &Directory) -> Result<()> {
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writing = scope.spawn(|| {
            let mut written = 0;
            while !stop.load(Ordering::Relaxed) {
                // The last ones find nobody.
                let rows = "INSERT INTO letters (body) SELECT repeat(md5(n::text), 50) FROM generate_series(1, 500) n";
                written += u32::from(directory.sql(rows).is_ok());
            }
            written
        });
        std::thread::sleep(std::time::Duration::from_secs(1) + random_below(std::time::Duration::from_secs(1)));
        let down = directory.run(&["down"]);
        stop.store(true, Ordering::Relaxed);
        let written = writing.join().map_err(|_| anyhow::anyhow!("the client panicked"))?;
        ensure!(0 < written, "nothing was written before `down`");
        down.map(drop)
    })
}

/// The copy has the same secrets, names and ports written in it as its running original, and must never meet it.
#[test]
fn a_copy_runs_beside_its_original_and_so_does_a_copy_of_the_copy() -> Result<()> {
    let folder = Folder::new("beside");
    let original = Directory::new(folder.join("original"));
    original.make()?;
    original.run(&["parameter", "set", "work_mem=8MB"])?;
    original.run(&["down"])?;
    let copy = Directory::new(folder.join("a \"b\", 9% ö'"));
    tool("cp", &[&"-a", &original.path, &copy.path])?;
    original.run(&["up"])?;
    let pids = |status: &Value| -> Vec<u64> {
        let storage = status["storage"].as_array().into_iter().flatten();
        storage.filter_map(|node| node["pid"].as_u64()).collect()
    };
    let before = pids(&original.status()?);
    // What the copied pid files name lives, but is none of the copy's business.
    let down = copy.run(&["down"])?;
    ensure!(down.contains("is not running"), "{down}");
    let refused = copy.output(&["up", "--port", &original.port()?.to_string()])?;
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    ensure!(
        !refused.status.success() && said.contains("is in use by another program"),
        "{said}"
    );
    let up = copy.run(&["up"])?;
    ensure!(up.contains("cluster endpoint: postgres://"), "{up}");
    ensure!(copy.port()? != original.port()?, "both listen on one port");
    assert_eq!(copy.sql("SHOW work_mem")?.trim(), "8MB");
    copy.run(&["down"])?;
    let second = Directory::new(folder.join("second copy"));
    tool("cp", &[&"-a", &copy.path, &second.path])?;
    copy.run(&["up"])?;
    second.run(&["up"])?;
    let all = [&original, &copy, &second];
    for (number, directory) in all.iter().enumerate() {
        directory.sql(&format!("INSERT INTO moves VALUES ({number}, 0)"))?;
    }
    // Each finds its own nodes, also after they were away.
    for directory in all {
        directory.run(&["kill", "storage-2"])?;
        directory.run(&["kill", "instance-1"])?;
    }
    for (number, directory) in all.iter().enumerate() {
        let rows = directory.sql("SELECT array_agg(at) FROM moves")?;
        ensure!(rows == format!("{{{number}}}"), "{}: {rows}", directory.path.display());
        let storage = directory.status()?;
        ensure!(storage["volume"]["quorum"]["write"] == "ok", "{storage:#}");
    }
    let after = pids(&original.status()?);
    let same = before.iter().filter(|pid| after.contains(pid)).count();
    ensure!(same == 5, "one node was killed: {before:?}, {after:?}");
    for directory in all {
        directory.run(&["down"])?;
    }
    // Where clients know a cluster, it does not move away by itself.
    let _squatter = std::net::TcpListener::bind(("127.0.0.1", original.port()?))?;
    let said = original.refusal()?;
    ensure!(
        said.contains("is in use by another program") && said.contains("--port"),
        "{said}"
    );
    Ok(())
}

/// While a storage node is down another program may take its port: the node gets another one, and everybody finds it there.
#[test]
fn a_storage_node_that_lost_its_port_listens_elsewhere() -> Result<()> {
    let cluster = Cluster::up("lost-port", &[])?;
    cluster.sql("CREATE TABLE t (n int)")?;
    let address = |status: &Value| status["storage"][2]["address"].as_str().map(str::to_owned);
    let before = cluster.status_with("where storage-3 listens", address)?;
    cluster.borealis(&["stop", "storage-3"])?;
    let _squatter = std::net::TcpListener::bind(&before)?;
    cluster.borealis(&["start", "storage-3"])?;
    cluster.sql("INSERT INTO t SELECT generate_series(1, 1000)")?;
    let status = cluster.status_with("that storage-3 has what was written since", |status| {
        let node = &status["storage"][2];
        let is_whole = node["lag_bytes"] == 0 && node["complete_lsn"] == status["volume"]["durable_lsn"];
        (is_whole && node["state"] == "available").then(|| status.clone())
    })?;
    ensure!(address(&status).is_some_and(|now| now != before), "{status:#}");
    ensure!(
        cluster.writer()?["state"] == "available",
        "it was no reason for a new writer"
    );
    Ok(())
}

/// Files of different moments are no database, and a crash leaves files of one.
#[test]
fn what_was_copied_while_the_cluster_ran_is_refused() -> Result<()> {
    let folder = Folder::new("torn");
    let mut original = Directory::new(folder.join("original"));
    original.make()?;
    let torn = Directory::new(folder.join("torn"));
    // Files come and go meanwhile: what `cp` says of that is part of the matter.
    Command::new("cp")
        .arg("-a")
        .args([&original.path, &torn.path])
        .output()?;
    let said = torn.refusal()?;
    ensure!(
        said.contains("was copied while its cluster ran") && said.contains("borealis down"),
        "{said}"
    );
    // Also if the copying began before the first daemon did.
    fs::remove_file(torn.path.join("running"))?;
    ensure!(
        torn.refusal()?.contains("was copied while its cluster ran"),
        "a part of it was"
    );
    torn.run(&["down"])?;
    ensure!(
        torn.refusal()?.contains("was copied while its cluster ran"),
        "`down` mends nothing"
    );
    original.sql("INSERT INTO moves VALUES (1, 1)")?;
    kill_everything(&original.path)?;
    // Whatever its name is now.
    let renamed = folder.join("renamed");
    fs::rename(&original.path, &renamed)?;
    original.path = renamed;
    let crashed = Directory::new(folder.join("crashed"));
    tool("cp", &[&"-a", &original.path, &crashed.path])?;
    ensure!(
        crashed.refusal()?.contains("--trust-copy"),
        "nobody can know that nothing ran"
    );
    crashed.run(&["up", "--trust-copy"])?;
    ensure!(crashed.sql("SELECT count(*) FROM moves")? == "1", "a row is missing");
    crashed.run(&["down"])?;
    original.run(&["up"])?;
    ensure!(original.sql("SELECT count(*) FROM moves")? == "1", "a row is missing");
    kill_everything(&original.path)?;
    // Whoever says `down` knows that nothing runs.
    original.run(&["down"])?;
    let whole = Directory::new(folder.join("whole"));
    tool("cp", &[&"-a", &original.path, &whole.path])?;
    whole.run(&["up"])?;
    ensure!(whole.sql("SELECT count(*) FROM moves")? == "1", "a row is missing");
    whole.run(&["down"])?;
    let linked = Directory::new(folder.join("linked"));
    tool("cp", &[&"-al", &original.path, &linked.path])?;
    ensure!(
        linked.refusal()?.contains("hard links"),
        "it would write to its original"
    );
    Ok(())
}
