//! `make regression`: PostgreSQL's suites on stock PostgreSQL, then on a cluster, and a table of what is the same.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Parser;
use harness::Cluster;
use suites::{Comparison, Outcome, Server, Sources, Suite};

/// PostgreSQL's own regression, isolation and contrib suites, on stock PostgreSQL and on a cluster.
#[derive(Parser)]
struct Arguments {
    /// A source tree of the major version under test; without it, Debian's source package is asked of apt.
    #[arg(long)]
    source: Option<PathBuf>,
    /// Where everything is kept that the suites write, the differences among it.
    #[arg(long, default_value = "/tmp/borealis-regression")]
    work: PathBuf,
    /// The cluster compares every page it reads with what stock PostgreSQL would have in its file, and panics if they differ.
    #[arg(long)]
    compare: bool,
    /// The cluster's page cache has its default size, not its smallest.
    #[arg(long)]
    default_cache: bool,
    /// A reader follows, has to show the same databases, and takes over in the end.
    #[arg(long)]
    reader: bool,
    /// The sessions of the cluster share so many backends, and change them between transactions while others wait.
    #[arg(long)]
    backends: Option<usize>,
    /// Each session gets another backend after every transaction.
    #[arg(long)]
    moves_always: bool,
    /// Parallel query replaces every scan that it can, and evaluates pages here. Plans are not compared. Otherwise it is off.
    #[arg(long, value_name = "LOCATION", value_parser = ["local", "storage"])]
    parallel_query: Option<String>,
    /// Take stock PostgreSQL's answers from the previous run in the work directory.
    #[arg(long)]
    reuse_stock: bool,
    /// Only the suites of these names: `regress`, `isolation`, or a module of contrib.
    suites: Vec<String>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let work = &arguments.work;
    let sources = Sources::obtain(arguments.source.as_deref(), work)?;
    let mut suites = Suite::all(&sources)?;
    let is_wanted = |suite: &Suite| {
        arguments
            .suites
            .iter()
            .any(|name| suite.name().split(' ').next() == Some(name))
    };
    if !arguments.suites.is_empty() {
        suites.retain(is_wanted);
        ensure!(
            !suites.is_empty(),
            "no suite is called {}",
            arguments.suites.join(" or ")
        );
    }
    let mut stock = stock_outcomes(&suites, &arguments)?;
    let location = arguments.parallel_query.as_deref();
    println!("on a cluster:");
    let server = Server::cluster(arguments.compare, arguments.default_cache, arguments.reader, location)?;
    if let Server::Cluster(cluster, _) = &server {
        // The suites' own library would pin the sessions that call it.
        cluster.script("ALTER SYSTEM SET borealis.poolable_libraries = 'regress'; SELECT pg_reload_conf();")?;
        let (backends, moves_always) = (arguments.backends, arguments.moves_always);
        cluster.configure_proxy(serde_json::json!({ "backends_max": backends, "moves_always": moves_always }))?;
    }
    if arguments.moves_always {
        suites.iter_mut().for_each(|suite| suite.follow_sessions(&sources));
    }
    let mut cluster = run_all(&suites, &server, work)?;
    if let (Server::Cluster(running, _), Some(location)) = (&server, location) {
        report_pages(running, location)?;
        stock
            .iter_mut()
            .chain(&mut cluster)
            .flat_map(Outcomes::values_mut)
            .for_each(Outcome::ignore_plans);
    }
    let survival = server.survives();
    let mut comparison = Comparison::default();
    for ((suite, stock), cluster) in suites.iter().zip(&stock).zip(&cluster) {
        comparison.add(suite.name(), stock, cluster, work)?;
    }
    comparison.print();
    survival?;
    println!("after the death of the writer every database is the same, and amcheck finds no fault");
    ensure!(
        comparison.different() == 0,
        "{} tests differ; see {}",
        comparison.different(),
        work.join("differences").display()
    );
    Ok(())
}

type Outcomes = BTreeMap<String, Outcome>;

fn run_all(suites: &[Suite], server: &Server, work: &std::path::Path) -> Result<Vec<Outcomes>> {
    suites.iter().map(|suite| suite.run(server, work)).collect()
}

fn stock_outcomes(suites: &[Suite], arguments: &Arguments) -> Result<Vec<Outcomes>> {
    let work = &arguments.work;
    if arguments.reuse_stock {
        return suites.iter().map(|suite| suite.outcomes(Server::STOCK, work)).collect();
    }
    println!("on stock PostgreSQL:");
    run_all(suites, &Server::stock(), work)
}

/// Prints the counters of parallel query, and fails if no page was evaluated at this location.
fn report_pages(cluster: &Cluster, location: &str) -> Result<()> {
    let counters: BTreeMap<String, u64> = serde_json::from_str(&cluster.sql("SELECT borealis_counters()")?)?;
    println!("parallel query:");
    for (name, count) in &counters {
        if let Some(name) = name.strip_prefix("parallel_query_") {
            println!("  {name:<28} {count:>12}");
        }
    }
    let pages = counters.get(&format!("parallel_query_{location}_pages"));
    ensure!(
        pages.is_some_and(|pages| 0 < *pages),
        "parallel query has evaluated no {location} page"
    );
    Ok(())
}
