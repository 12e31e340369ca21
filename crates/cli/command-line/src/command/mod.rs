//! What a person asks for.

pub mod backtrack;
pub mod backup;
pub mod clients;
pub mod clone;
pub mod cluster;
pub mod connection_string;
pub mod down;
pub mod endpoint;
pub mod log;
pub mod moment;
pub mod password;
mod places;
pub mod reader;
pub mod restart;
pub mod restore;
pub mod retention;
pub mod scrub;
pub mod settings;
pub mod snapshot;
pub mod sql;
pub mod status;
pub mod storage;
mod stores;
pub mod up;
pub mod values;

use std::fs::File;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};

use cluster_config::layout::{Cluster, FORMAT_VERSION, Layout};
use cluster_config::surface::order::{Answer, Order, Verb};

/// How long the agent may take for an order: stopping everything without a quorum takes longest.
const ANSWER_LIMIT: Duration = Duration::from_secs(90);

/// Gives the agent an order.
pub fn ask_agent(layout: &Layout, verb: Verb, name: &str) -> Result<Answer> {
    give(layout, &Order::new(verb, name))
}

/// The same, with all that an order can have.
fn give(layout: &Layout, order: &Order) -> Result<Answer> {
    let socket = layout.agent_socket();
    let mut stream = match UnixStream::connect(&socket) {
        Ok(stream) => stream,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => bail!(
            "the cluster in {} is not running\nhint:  `borealis up` starts it",
            layout.home().directory().display()
        ),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => bail!(layout.of_somebody_else()),
        Err(error) => return Err(error).with_context(|| format!("ask the agent on {}", socket.display())),
    };
    stream.set_read_timeout(Some(ANSWER_LIMIT))?;
    let cluster = (!layout.is_home()).then(|| layout.name().to_owned());
    let mut line = serde_json::to_vec(&Order {
        cluster,
        ..order.clone()
    })?;
    line.push(b'\n');
    stream.write_all(&line)?;
    let mut answer = String::new();
    BufReader::new(stream)
        .read_line(&mut answer)
        .context("the agent does not answer\nhint:  `borealis logs agent` shows what it does")?;
    if answer.is_empty() {
        bail!("the agent ended before it answered\nhint:  `borealis up` starts it again");
    }
    serde_json::from_str(&answer).context("the agent's answer cannot be understood")
}

/// An order that is answered with a sentence.
pub fn order(layout: &Layout, verb: Verb, name: &str) -> Result<ExitCode> {
    Cluster::load(layout)?;
    println!("{}", done(layout, &Order::new(verb, name))?);
    Ok(ExitCode::SUCCESS)
}

/// That sentence.
fn done(layout: &Layout, order: &Order) -> Result<String> {
    match give(layout, order)? {
        Answer::Done(text) => Ok(text),
        Answer::Failed(what) => bail!("{what}"),
        _ => bail!("an answer to another order"),
    }
}

/// Runs what has tasks of its own, on this thread.
fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    tokio::task::LocalSet::new().block_on(&runtime, work)
}

/// Whether the agent's daemon of this name is the directory's, and no single cluster's.
fn serves_all_clusters(name: &str) -> bool {
    name == "control" || name.starts_with("storage-")
}

/// Versions of this build and of what it reads.
pub fn version() -> Result<ExitCode> {
    println!("borealis {}", env!("CARGO_PKG_VERSION"));
    println!("directory format {FORMAT_VERSION}");
    println!("metadata store format {}", metadata_store::FORMAT_VERSION);
    println!("archive format {}", archive::FORMAT_VERSION);
    println!("storage protocol {}", wire_format::frame::PROTOCOL_VERSION);
    Ok(ExitCode::SUCCESS)
}

/// A daemon's log.
pub fn logs(layout: &Layout, name: &str, follow: bool) -> Result<ExitCode> {
    const POLL: Duration = Duration::from_millis(200);
    let cluster = Cluster::load(layout)?;
    let name = match name {
        "writer" => cluster.writer().context("no instance is the writer")?.name.clone(),
        name => name.to_owned(),
    };
    let path = if name == "agent" || serves_all_clusters(&name) {
        layout.home().log_file(&name)
    } else {
        layout.log_file(&name)
    };
    let mut file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let known = names_of_logs(layout).unwrap_or_default().join(", ");
            bail!(
                "{name} has no log ({})\nhint:  there are logs of {known}",
                path.display()
            );
        }
        Err(error) => return Err(error).with_context(|| format!("read {}", path.display())),
    };
    loop {
        // Before it is read to its end: what was written to the old file before the next one came is not left out.
        let next = File::open(&path).ok();
        if copy(&mut file)? == Reader::Gone || !follow {
            return Ok(ExitCode::SUCCESS);
        }
        match next {
            // Put aside, and another one has its name.
            Some(next) if next.metadata()?.ino() != file.metadata()?.ino() => file = next,
            _ => std::thread::sleep(POLL),
        }
    }
}

/// Whether anybody still reads what is shown.
#[derive(PartialEq, Eq)]
enum Reader {
    There,
    Gone,
}

/// Shows the rest of a file, a piece at a time.
fn copy(file: &mut File) -> Result<Reader> {
    let mut piece = vec![0; 64 << 10];
    loop {
        let bytes = file.read(&mut piece)?;
        if !crate::output::show(&piece[..bytes]) {
            return Ok(Reader::Gone);
        }
        if bytes == 0 {
            return Ok(Reader::There);
        }
    }
}

fn names_of_logs(layout: &Layout) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(layout.directory().join("log"))? {
        let name = entry?.file_name();
        names.extend(
            name.to_str()
                .and_then(|name| name.strip_suffix(".log"))
                .map(str::to_owned),
        );
    }
    names.sort();
    Ok(names)
}
