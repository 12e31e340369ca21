//! Whether PostgreSQL can pause. The library knows the sessions, and the catalogs know the work that needs no client.

use std::io;
use std::time::Duration;

use compute::activity::{Activity, Hold, Inspection, Inspector};
use compute::status::Role;
use pg_settings::pause::{HOLD_LOGIN, OBSERVE_LOGIN};

use super::session::Session;
use crate::config::InstanceConfig;
use crate::replication::USER_BYTES;

const BACKGROUND_WORK: &str = "
    SELECT 'replication (enabled subscriptions)' FROM pg_subscription WHERE subenabled
    UNION SELECT 'replication (connected consumers)' FROM pg_stat_get_activity(NULL)
    WHERE backend_type = 'walsender' AND (client_port <> -1 OR pid IN (SELECT active_pid FROM pg_replication_slots WHERE plugin IS NOT NULL))
    UNION SELECT CASE backend_type WHEN 'autovacuum worker' THEN 'a running autovacuum'
                                   ELSE format('a background worker (%s)', backend_type) END
    FROM pg_stat_get_activity(NULL)
    WHERE backend_type = 'autovacuum worker' OR xact_start IS NOT NULL
      AND backend_type <> ALL ('{client backend,parallel worker,walsender,borealis warm start}') AND backend_type NOT LIKE '% launcher'";
/// The database with the jobs of pg_cron, if it runs them.
const CRON_DATABASE: &str = "
    SELECT datname FROM pg_database
    WHERE datname = current_setting('cron.database_name', true) AND current_setting('cron.launch_active_jobs', true) IS DISTINCT FROM 'off'
      AND current_setting('cron.max_running_jobs', true) <> '0'";
/// Only a superuser can have created the extension's table, so reading it runs no user's code.
const HAS_CRON: &str = "SELECT EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_cron')";
const HAS_JOBS: &str = "SELECT EXISTS (SELECT FROM cron.job WHERE active)";
/// These sessions are frequent, and the server's shutdown ends one of them with an error.
const QUIET: [(&str, &str); 3] = [
    ("log_min_messages", "panic"),
    ("pg_stat_statements.track", "none"),
    ("pgaudit.log", "none"),
];

pub(crate) struct ServerInspector {
    pub(crate) config: InstanceConfig,
    pub(crate) role: Role,
}

impl ServerInspector {
    fn log_in(&self, user: &str, parameters: &[(&str, &str)]) -> io::Result<Session> {
        Session::log_in(&self.config, user, &[parameters, &QUIET].concat())
    }

    fn background_work(&self, session: &mut Session) -> io::Result<Vec<String>> {
        let mut obstacles = session.query::<1>(BACKGROUND_WORK)?.into_flattened();
        for [database] in session.query(CRON_DATABASE)? {
            let mut cron = self.log_in(OBSERVE_LOGIN, &[("replication", "database"), ("database", &database)])?;
            if cron.value(HAS_CRON)? == "t" && cron.value(HAS_JOBS)? == "t" {
                obstacles.push("scheduled jobs (pg_cron)".to_owned());
            }
        }
        Ok(obstacles)
    }
}

impl Inspector for ServerInspector {
    fn inspect(&mut self, inspection: Inspection) -> io::Result<(Activity, Option<Hold>)> {
        let user = match inspection {
            Inspection::Observe => OBSERVE_LOGIN,
            Inspection::Hold => HOLD_LOGIN,
        };
        let mut session = match self.role {
            Role::Writer => self.log_in(
                user,
                &[("replication", "database"), ("database", &"_".repeat(USER_BYTES))],
            )?,
            // Without a database, no conflict with recovery can end the session and its hold.
            Role::Reader => self.log_in(user, &[("replication", "true")])?,
        };
        let mut report = session.login_report()?.into_iter();
        let idle_ms = report.next().and_then(|text| text.parse().ok());
        let mut activity = Activity {
            idle_for: Duration::from_millis(
                idle_ms.ok_or_else(|| io::Error::other("the library does not report its activity"))?,
            ),
            obstacles: report.collect(),
        };
        if self.role == Role::Writer {
            activity.obstacles.extend(self.background_work(&mut session)?);
        }
        Ok((activity, Some(Box::new(session))))
    }
}
