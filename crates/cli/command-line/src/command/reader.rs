//! `borealis reader`, and `borealis failover`, which makes one the writer.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::Subcommand;
use compute::status::{InstanceState, Role};

use super::{ask_agent, give, order};
use cluster_config::asking::instance_status_blocking;
use cluster_config::layout::{Cluster, Layout, TIER_MAX};
use cluster_config::surface::order::{Answer, Order, Verb};
use daemons::members;

/// How long a command waits for an instance. The instance itself goes on trying.
const READY_LIMIT: Duration = Duration::from_secs(60);
/// How long `failover` waits for the old writer to return as a reader.
const FOLLOWING_LIMIT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(5);

/// What `borealis reader` does.
#[derive(Subcommand)]
pub enum ReaderCommand {
    /// Start one more reader, and return when it answers.
    Add {
        /// Readers of lower tiers become the writer first: 0 to 15 [default: 1]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(..=i64::from(TIER_MAX)))]
        tier: Option<u8>,
    },
    /// End a reader, with its sessions.
    Remove {
        /// Such as reader-1.
        name: String,
    },
}

/// Carries it out.
pub fn run(layout: &Layout, what: ReaderCommand) -> Result<ExitCode> {
    let tier = match what {
        ReaderCommand::Add { tier } => tier,
        ReaderCommand::Remove { name } => return order(layout, Verb::ReaderRemove, &name),
    };
    Cluster::load(layout)?;
    match give(
        layout,
        &Order {
            tier,
            ..Order::new(Verb::ReaderAdd, "")
        },
    )? {
        Answer::Coming(name) => {
            wait_for_readers(layout, [name.as_str()])?;
            println!("{name} follows the writer");
            print_endpoint(layout)?;
        }
        Answer::Failed(what) => bail!("{what}"),
        _ => bail!("an answer to another order"),
    }
    Ok(ExitCode::SUCCESS)
}

/// Makes a reader the writer, or else a new instance.
pub fn failover(layout: &Layout, to: Option<&str>) -> Result<ExitCode> {
    Cluster::load(layout)?;
    match ask_agent(layout, Verb::Failover, to.unwrap_or_default())? {
        Answer::Promoted { name, held } => {
            let named = Instant::now();
            wait_for(layout, &name, Role::Writer)?;
            let still = (held + named.elapsed()).as_millis();
            let followers = match followers_count(layout)? {
                1 => "1 reader follows".to_owned(),
                count => format!("{count} readers follow"),
            };
            println!("{name} is the writer now; writes stood still for {still} ms, {followers}");
        }
        Answer::Done(text) => println!("{text}"),
        Answer::Failed(what) => bail!("{what}"),
        _ => bail!("an answer to another order"),
    }
    Ok(ExitCode::SUCCESS)
}

/// How many readers hear the writer, once all that run do, or it has taken long.
fn followers_count(layout: &Layout) -> Result<usize> {
    let (cluster, began) = (Cluster::load(layout)?, Instant::now());
    let Answer::List(listed) = ask_agent(layout, Verb::List, "")? else {
        bail!("an answer to another order");
    };
    let rests = |name: &str| listed.iter().any(|one| one.name == name && (one.stopped || one.paused));
    let follows = |name: &str| loop {
        let status = instance_status_blocking(layout, name).unwrap_or_default();
        let follows = status.state == InstanceState::Available && status.hears_writer == Some(true);
        if follows || FOLLOWING_LIMIT < began.elapsed() {
            return follows;
        }
        std::thread::sleep(members::PAUSE);
    };
    Ok(cluster
        .readers()
        .filter(|reader| !rests(&reader.name) && follows(&reader.name))
        .count())
}

/// Waits until they answer, and the endpoints have had the time to see that.
pub(super) fn wait_for_readers<'a>(layout: &Layout, names: impl IntoIterator<Item = &'a str>) -> Result<()> {
    let waited: Vec<()> = names
        .into_iter()
        .map(|name| wait_for(layout, name, Role::Reader))
        .collect::<Result<_>>()?;
    if !waited.is_empty() {
        std::thread::sleep(2 * members::PAUSE);
    }
    Ok(())
}

/// Tells where the readers take clients, if the cluster ever had one.
pub(super) fn print_endpoint(layout: &Layout) -> Result<()> {
    if let Some(port) = Cluster::load(layout)?.reader_port {
        println!("reader endpoint:  {}", layout.url(port)?);
    }
    Ok(())
}

fn wait_for(layout: &Layout, name: &str, role: Role) -> Result<()> {
    let began = Instant::now();
    loop {
        let status = instance_status_blocking(layout, name).unwrap_or_default();
        if (status.role, status.state) == (Some(role), InstanceState::Available) {
            return Ok(());
        }
        if let Some(failure) = status.failure {
            bail!("{name}: {failure}");
        }
        if (role, status.role) == (Role::Writer, Some(Role::Reader))
            && Cluster::load(layout)?.readers().any(|reader| reader.name == name)
        {
            bail!("{name} was replaced in its turn\nhint:  `borealis status` shows who the writer is");
        }
        if READY_LIMIT < began.elapsed() {
            bail!(
                "{name} does not answer yet, and goes on trying\nhint:  `borealis status` shows what is missing, `borealis logs {name}` why"
            );
        }
        std::thread::sleep(POLL.max(began.elapsed() / 32));
    }
}
