//! A running stock server or cluster of either engine. Each listens only on the loopback address.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Ports, Session, exposition};
use mariadb_tests::Address;
use serde_json::json;
use stock_postgresql::Scratch;

use crate::target::{Engine, Side, mysql_server};

/// SQLAlchemy's instructions use this account on PostgreSQL. One of its tests fails with a password that has capital letters.
const USER: &str = "scott";
const PASSWORD: &str = "tiger";
/// The only setting that a cluster gets. The tests of two-phase commit would be skipped without it.
const PREPARED_TRANSACTIONS: &str = "max_prepared_transactions=10";
/// `initdb` chooses this, but the stock server of the tests replaces the file that it writes.
const TEXT_SEARCH: &str = "default_text_search_config='pg_catalog.english'";
const STOCK_MYSQL_SETTINGS: &str = "--innodb-flush-log-at-trx-commit=0 --sync-binlog=0";
/// So many transactions of one session show whether it changes its backend.
const PROBES_COUNT: usize = 10;

/// It is stopped and removed when this is dropped.
pub struct Server {
    engine: Engine,
    /// An account with all privileges.
    account: Address,
    process: Process,
}

enum Process {
    /// The server is dropped before its directory and its port.
    StockPostgresql {
        server: stock_postgresql::Server,
        _scratch: Scratch,
        _ports: Ports,
    },
    StockMysql(mysql_tests::Server),
    Cluster {
        cluster: Box<Cluster>,
        first_epoch: u64,
    },
}

impl Server {
    /// Starts a new server.
    pub fn start(engine: Engine, side: Side) -> Result<Server> {
        let (account, process) = match (engine, side) {
            (Engine::Postgresql, Side::Stock) => stock_postgresql(),
            (Engine::Postgresql, _) => {
                let cluster = Cluster::up("frameworks", &[PREPARED_TRANSACTIONS])?;
                cluster.sql(&create_role())?;
                if side == Side::Pooled {
                    force_pooling(&cluster)?;
                }
                (postgresql_account(cluster.port()), Process::of(cluster)?)
            }
            (Engine::Mysql, Side::Stock) => {
                let (server, url) = mysql_tests::stock(&mysql_server()?, STOCK_MYSQL_SETTINGS)?;
                (Address::of(&url)?, Process::StockMysql(server))
            }
            (Engine::Mysql, _) => {
                let cluster = mysql_tests::up("frameworks", &mysql_server()?, &[])?;
                (Address::of(cluster.url())?, Process::of(cluster)?)
            }
        };
        let server = Server {
            engine,
            account,
            process,
        };
        if engine == Engine::Mysql {
            server.load_time_zones()?;
        }
        Ok(server)
    }

    /// `USER:PASSWORD@HOST:PORT`.
    pub fn authority(&self) -> String {
        let Address { port, user, password } = &self.account;
        format!("{user}:{password}@127.0.0.1:{port}")
    }

    /// The URL without a database. Its scheme is also the name of Django's backend.
    pub fn url(&self) -> String {
        match self.engine {
            Engine::Postgresql => format!("postgresql://{}", self.authority()),
            Engine::Mysql => format!("mysql://{}", self.authority()),
        }
    }

    /// Runs statements in a new session.
    pub fn sql(&self, database: &str, statements: &str) -> Result<()> {
        let rows = match self.engine {
            Engine::Postgresql => Session::open(&format!("{}/{database}", self.url()))?.sql(statements),
            Engine::Mysql => self.account.sql(&format!("USE {database}; {statements}")),
        };
        rows.map(drop).with_context(|| format!("run {statements:.100}"))
    }

    /// Creates an empty database.
    pub fn create_database(&self, name: &str) -> Result<()> {
        let existing = match self.engine {
            Engine::Postgresql => "postgres",
            Engine::Mysql => "mysql",
        };
        self.sql(existing, &format!("CREATE DATABASE {name}"))
    }

    /// How often the proxy has attached a detached session to a backend.
    pub fn moves_count(&self) -> Result<u64> {
        let Process::Cluster { cluster, .. } = &self.process else {
            return Ok(0);
        };
        let address = cluster.status_with("the address of the proxy's metrics", |status| {
            status["proxy"]["metrics"].as_str().map(str::to_owned)
        })?;
        Ok(exposition::scrape(&address)?.value("proxy_connections_moved_total")? as u64)
    }

    /// Fails if a process has crashed or restarted. A cluster recovers so quickly that the tests may not notice.
    pub fn check(&self) -> Result<()> {
        match &self.process {
            Process::StockPostgresql { server, .. } => {
                let log = server.log();
                let crash = log.lines().find(|line| line.contains("was terminated by"));
                ensure!(crash.is_none(), "stock PostgreSQL has crashed: {crash:?}");
            }
            Process::StockMysql(server) => crash_check::check(&server.data_directory().with_file_name(""))?,
            Process::Cluster { cluster, first_epoch } => {
                crash_check::check(cluster.directory())?;
                let epoch = cluster.epoch()?;
                ensure!(epoch == *first_epoch, "the writer was replaced: the epoch is {epoch}");
            }
        }
        Ok(())
    }

    /// Keeps a cluster's directory for an investigation, and prints its path.
    pub fn keep(&self) {
        if let Process::Cluster { cluster, .. } = &self.process {
            cluster.keep();
            println!("the cluster's directory is kept: {}", cluster.directory().display());
        }
    }

    /// Django skips the tests of named time zones unless MySQL's tables have them.
    fn load_time_zones(&self) -> Result<()> {
        let program = Path::new(&mysql_server()?).with_file_name("mysql_tzinfo_to_sql");
        let statements = stock_postgresql::run(Command::new(program).arg("/usr/share/zoneinfo"));
        self.sql("mysql", &statements)
    }
}

impl Process {
    fn of(cluster: Cluster) -> Result<Process> {
        Ok(Process::Cluster {
            first_epoch: cluster.epoch()?,
            cluster: Box::new(cluster),
        })
    }
}

fn stock_postgresql() -> (Address, Process) {
    let (scratch, ports) = (Scratch::new("frameworks-stock"), Ports::take());
    let port = ports.endpoint();
    let settings = format!("listen_addresses = '127.0.0.1'\nport = {port}\n{PREPARED_TRANSACTIONS}\n{TEXT_SEARCH}");
    let server = stock_postgresql::Server::initdb(scratch.path("data"), &["--auth-host=scram-sha-256"], &settings);
    server.start();
    server.program("psql", &["-X", "-p", &port.to_string(), "-c", &create_role()]);
    let process = Process::StockPostgresql {
        server,
        _scratch: scratch,
        _ports: ports,
    };
    (postgresql_account(port), process)
}

fn create_role() -> String {
    format!("CREATE ROLE {USER} SUPERUSER LOGIN PASSWORD '{PASSWORD}'")
}

fn postgresql_account(port: u16) -> Address {
    Address {
        port,
        user: USER.to_owned(),
        password: PASSWORD.to_owned(),
    }
}

/// A test has too few sessions to exhaust the backends, so the proxy has to move them without need.
fn force_pooling(cluster: &Cluster) -> Result<()> {
    cluster.configure_proxy(json!({ "moves_always": true }))?;
    let session = Session::open(cluster.url())?;
    let backends = (0..PROBES_COUNT).map(|_| session.sql("SELECT pg_backend_pid()"));
    let backends = backends.collect::<Result<Vec<_>>>()?;
    ensure!(
        backends.iter().any(|backend| *backend != backends[0]),
        "a session keeps its backend although `moves_always` is set"
    );
    Ok(())
}
