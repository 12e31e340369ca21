//! MariaDB, as commands and the agent see it.

mod audit;
mod maintenance;
pub(super) mod parameters;
mod references;

use std::collections::BTreeMap;
use std::io::Read;
use std::net::{SocketAddr, TcpStream};

use anyhow::Result;
use cluster_records::events;
use cluster_records::layout::{Cluster, Layout, Stage};
use cluster_records::network::Network;
use compute::InstanceError;
use compute_mariadb::config::Config;
use compute_mariadb::settings::{self, ENVIRONMENT_FILE, FILE, Settings, refusal};
use compute_postgresql::config::{CERTIFICATE_FILE, CERTIFICATE_KEY_FILE, CERTIFICATES_FOLDER, InstanceConfig};
use control_api::hosts::{ClientCommand, CredentialsPath};
use control_api::{Error, ErrorCode, fail, require};
use tokio::sync::watch;
use units::Lsn;

use super::{Engine, Files, GREETING_LIMIT, Maintenance, NO_SERVER, Running, environment_text, variables};
use crate::settings_bundle::{Bundle, Purpose};
use references::ROOTS;

const PREFIX: &str = "BOREALIS_MARIADB_";
const SETTINGS: &str = "\
# MariaDB's settings. `borealis reload` applies changes, and lists those that need `borealis restart`.
# What Borealis owns (innodb_flush_log_at_trx_commit, datadir, port ...) cannot be changed here.
[mariadbd]
#innodb_buffer_pool_size = 128M
#require_secure_transport = on
";
/// What a copy of a database must not do a second time. It stands last in both files: `up` may replace the second.
const WITHOUT_JOBS: &str =
    "\n[mariadbd]\n# This cluster is a copy of another one.\nevent_scheduler = OFF\nskip_slave_start = ON\n";

pub(super) struct MariaDb;

impl Engine for MariaDb {
    fn first_files(&self) -> &'static [(&'static str, &'static str)] {
        &[(FILE, SETTINGS)]
    }

    fn environment(&self) -> Result<Option<(&'static str, String)>> {
        let lines = variables(PREFIX)?.iter().map(line).collect::<Result<_>>()?;
        Ok(environment_text(lines).map(|text| (ENVIRONMENT_FILE, text)))
    }

    fn check_settings(&self, layout: &Layout, environment: Option<&str>) -> Result<()> {
        let directory = layout.directory();
        let read = settings::text(directory, environment).and_then(|text| Settings::read(directory, text));
        read.map(drop).map_err(invalid)
    }

    fn is_configured(&self, layout: &Layout, name: &str) -> bool {
        let directory = layout.directory();
        let read = settings::text(directory, None).and_then(|text| Settings::read(directory, text));
        read.is_ok_and(|settings| settings.has(name))
    }

    fn parameters_file(&self) -> &'static str {
        settings::MANAGED_FILE
    }

    fn settings_roots(&self) -> &'static super::Roots {
        ROOTS
    }

    fn settings_files(&self, layout: &Layout, purpose: Purpose) -> Result<Bundle> {
        Bundle::collect(
            layout.directory(),
            ROOTS,
            &[super::data_directory_alias(layout)?],
            purpose,
        )
    }

    fn inherit_settings(
        &self,
        like: &Layout,
        layout: &Layout,
        with_jobs: bool,
        archived: Option<&Files>,
    ) -> Result<Vec<String>> {
        let bundle = match archived {
            Some(files) => Bundle::from_backup(files),
            None => self.settings_files(like, Purpose::Clone)?,
        };
        let mut relocated = bundle.relocate(ROOTS, layout.directory());
        for name in [FILE, ENVIRONMENT_FILE] {
            let text = relocated.files.entry(name.into()).or_default();
            *text = with_or_without_jobs(text, with_jobs);
        }
        relocated.write(layout.directory())
    }

    /// The hosts of accounts are the rules, and `admin` may come from any.
    fn prepare_remote_access(&self, layout: &Layout, network: &Network) -> Result<Option<String>> {
        if !network.enforces_tls() {
            return Ok(None);
        }
        let directory = layout.directory();
        let read = settings::text(directory, None).and_then(|text| Settings::read(directory, text));
        let warning = || {
            format!(
                "the settings of {} turn ssl off, so no remote client can log in",
                layout.name()
            )
        };
        Ok(read.map_err(invalid)?.disables_tls().then(warning))
    }

    fn log_needed_from(&self, cut: Lsn) -> Lsn {
        cut
    }

    fn run(
        &self,
        cluster: &Cluster,
        config: InstanceConfig,
        metrics: Option<SocketAddr>,
        stop: watch::Receiver<bool>,
    ) -> Running {
        let (instance, config) = (config.instance(), self::config(cluster, config));
        Box::pin(
            async move { compute_mariadb::run(instance.map_err(InstanceError::Fatal)?, config, metrics, stop).await },
        )
    }

    fn maintenance(&self, cluster: &Cluster, config: &InstanceConfig) -> Box<dyn Maintenance> {
        Box::new(maintenance::Instance::new(cluster.series().mariadb_major(), config))
    }

    fn answers(&self, port: u16) -> Result<bool> {
        let Ok(mut server) = TcpStream::connect(("127.0.0.1", port)) else {
            return Ok(false);
        };
        server.set_read_timeout(Some(GREETING_LIMIT))?;
        // The endpoint's own refusals come later than that.
        Ok(server.read_exact(&mut [0]).is_ok())
    }

    fn client(
        &self,
        _: &Layout,
        cluster: &Cluster,
        remote: Option<&super::RemoteEndpoint>,
        user: &str,
        password: &str,
    ) -> ClientCommand {
        let port = cluster.port;
        let password = quoted(password);
        let server = match remote {
            Some(remote) => format!(
                "host = {}\nssl-verify-server-cert\nssl-ca = {}",
                remote.address,
                quoted(&remote.authority)
            ),
            // Since 11.4 the client would reject the certificate, because it does not know the cluster's authority.
            None => "host = 127.0.0.1\nssl-verify-server-cert = OFF".to_owned(),
        };
        ClientCommand {
            program: cluster.series().mariadb_major().programs().client(),
            environment: BTreeMap::new(),
            default_environment: BTreeMap::new(),
            credentials: format!("[client]\n{server}\nport = {port}\nuser = {user}\npassword = {password}"),
            credentials_path: CredentialsPath::Option("--defaults-file".to_owned()),
        }
    }

    /// The client ends with the same code for a wrong statement as without a connection.
    fn client_hint(&self, port: u16, code: i32) -> Result<Option<&'static str>> {
        Ok((code != 0 && TcpStream::connect(("127.0.0.1", port)).is_err()).then_some(NO_SERVER))
    }
}

/// MariaDB's part of an instance's configuration.
pub fn config(cluster: &Cluster, config: InstanceConfig) -> Config {
    let certificates = config.directory.join(CERTIFICATES_FOLDER);
    let layout = cluster.layout.clone();
    let autoscales = move || {
        let cluster = layout
            .as_ref()
            .map(Cluster::load)
            .transpose()
            .map_err(std::io::Error::other)?;
        Ok(cluster.is_some_and(|cluster| cluster.scaling.readers.is_some()))
    };
    let (layout, name) = (cluster.layout.clone(), config.name.clone());
    let report_difference = move |why: &str| {
        compute::metrics::ROW_DIFFERENCES.increment();
        if let Some(layout) = &layout {
            let message = format!("{name} restarts with the writer's data, because {why}");
            events::record_in_background(layout, "rows-differed", message);
        }
    };
    Config {
        report_difference: std::sync::Arc::new(report_difference),
        major: cluster.series().mariadb_major(),
        galera: None,
        autoscales: std::sync::Arc::new(autoscales),
        settings: parameters::source(&config),
        memory: parameters::memory(&config),
        name: config.name,
        directory: config.directory,
        listen_address: config.listen_address,
        port: config.port,
        password_file: config.password_file,
        renews_password: cluster.stage() == Stage::Newborn,
        offers_tls: config.offers_tls,
        certificate_file: certificates.join(CERTIFICATE_FILE),
        certificate_key_file: certificates.join(CERTIFICATE_KEY_FILE),
    }
}

/// A variable as a line of MariaDB's settings.
fn line((variable, value): &(String, String)) -> Result<String> {
    let name = variable[PREFIX.len()..].to_ascii_lowercase();
    let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    require!(
        is_name,
        InvalidConfiguration,
        "{variable}: no setting of MariaDB has such a name"
    );
    require!(
        !value.contains(['\n', '\r']),
        InvalidConfiguration,
        "{variable}: a setting is one line"
    );
    match refusal(&name) {
        Some(reason) => {
            fail!(InvalidConfiguration, "{variable}: {name} is set by Borealis: {reason}"; "remove the setting")
        }
        None => Ok(format!("{name} = {}", quoted(value))),
    }
}

/// The error for a reason why MariaDB cannot start.
fn invalid(reason: String) -> anyhow::Error {
    Error::from_text(ErrorCode::InvalidConfiguration, &reason).into()
}

fn quoted(value: &str) -> String {
    format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""))
}

fn with_or_without_jobs(text: &[u8], with_jobs: bool) -> Vec<u8> {
    let own = text.strip_suffix(WITHOUT_JOBS.as_bytes()).unwrap_or(text);
    [own, if with_jobs { b"" } else { WITHOUT_JOBS.as_bytes() }].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_stays_one_value_and_what_borealis_owns_is_refused() {
        let given = |name: &str, value: &str| line(&(format!("{PREFIX}{name}"), value.to_owned()));
        assert_eq!(
            given("INIT_CONNECT", r#"a "b" # \"#).unwrap(),
            r#"init_connect = "a \"b\" # \\""#
        );
        for (name, value, said) in [
            ("INNODB_FLUSH_LOG_AT_TRX_COMMIT", "0", "a commit returns"),
            ("SQL_MODE", "a\nport = 1", "one line"),
            ("A B", "1", "such a name"),
        ] {
            assert!(given(name, value).unwrap_err().to_string().contains(said), "{name}");
        }
    }

    #[test]
    fn jobs_are_off_once_however_often_a_cluster_is_cloned_and_on_again_on_request() {
        let clone = with_or_without_jobs(b"event_scheduler = ON", false);
        assert_eq!(with_or_without_jobs(&clone, false), clone);
        assert_eq!(with_or_without_jobs(&clone, true), b"event_scheduler = ON");
    }
}
