//! The API on several hosts, with aws-cli on a machine that is none of them.

use std::fmt::Display;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::hosts::{self, Host, PORT};
use harness::regions::Regions;
use serde_json::Value;

/// aws-cli with the environment that one host prints.
struct Client(String);

impl Client {
    fn of(host: &Host) -> Result<Client> {
        host.borealis(&["config", "set", "api-remote", "on"])?;
        host.borealis(&["restart", "api"])?;
        let (environment, authority) = (
            host.borealis(&["api", "environment"])?,
            host.directory().join("tls/ca.crt"),
        );
        Ok(Client(format!(
            "{environment}export AWS_CA_BUNDLE={}\n",
            authority.display()
        )))
    }

    fn aws(&self, arguments: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.output(arguments)?)?)
    }

    fn output(&self, arguments: &str) -> Result<String> {
        let script = format!("{}\"$0\" -m awscli --output json {arguments}", self.0);
        let output = Command::new("sh").args(["-c", &script]).arg(super::python()).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Whether a token of this client admits the user `app` at an endpoint.
    fn logs_in(&self, host: &Host, port: impl Display) -> Result<bool> {
        let address = host.address();
        let token = self.output(&format!(
            "rds generate-db-auth-token --hostname {address} --port {port} --username app"
        ))?;
        let mut psql = Command::new("psql");
        psql.args([
            "-Xwc",
            "SELECT",
            &format!("postgres://app@{address}:{port}/postgres?sslmode=require"),
        ]);
        let output = psql.env("PGPASSWORD", token.trim()).output()?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success() || error.contains("password authentication failed"),
            "{error}"
        );
        Ok(output.status.success())
    }

    fn create_instance(&self, name: &str) -> Result<Value> {
        self.aws(&format!(
            "rds create-db-instance --db-instance-identifier {name} --db-cluster-identifier shop \
             --engine aurora-postgresql --db-instance-class db.t4g.medium"
        ))
    }

    fn is_available(&self, name: &str) -> Result<bool> {
        let described = self.aws(&format!("rds describe-db-instances --db-instance-identifier {name}"))?;
        Ok(described["DBInstances"][0]["DBInstanceStatus"] == "available")
    }
}

#[test]
#[ignore = "takes minutes"]
fn any_host_answers_and_another_takes_over_the_tasks_of_a_lost_one() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = network.three_hosts(&[])?;
        let store = network.shared_folder();
        b.borealis(&["backup", "store", "set", &format!("file://{}", store.display())])?;
        let (on_b, on_c) = (Client::of(&b)?, Client::of(&c)?);
        let created = on_b.aws(
            "rds create-db-cluster --db-cluster-identifier shop --engine aurora-postgresql --storage-encrypted \
             --master-username app --manage-master-user-password --enable-http-endpoint --query DBCluster",
        )?;
        on_c.create_instance("shop-1")?;
        network.wait_for("the writer", || on_b.is_available("shop-1"))?;
        let (cluster, secret) = (&created["DBClusterArn"], &created["MasterUserSecret"]["SecretArn"]);
        let execute = format!("rds-data execute-statement --resource-arn {cluster} --secret-arn {secret} --sql");
        on_c.aws(&format!("{execute} 'CREATE TABLE t AS SELECT 42 AS n'"))?;
        for client in [&on_b, &on_c] {
            network.wait_for("the writer's metrics", || {
                let points = client.aws(
                    "cloudwatch get-metric-statistics --namespace AWS/RDS --metric-name EngineUptime --period 1 \
                     --dimensions Name=DBInstanceIdentifier,Value=shop-1 --statistics Maximum \
                     --start-time $(date -d -5min +%s) --end-time $(date +%s) --query 'length(Datapoints)'",
                )?;
                Ok(points != 0)
            })?;
        }
        for host in [&a, &b, &c] {
            network.wait_for("the query's cost", || {
                Ok(host
                    .borealis(&["cost", "--cluster", "shop"])?
                    .contains("CREATE TABLE t AS SELECT ? AS n"))
            })?;
        }

        // The first host has been the coordinator since before the others joined.
        a.destroy()?;
        network.wait_for("the row", || {
            let answer = on_b.aws(&format!("{execute} 'SELECT n FROM t'"));
            Ok(answer.is_ok_and(|answer| answer["records"][0][0]["longValue"] == 42))
        })?;
        on_b.create_instance("shop-2")?;
        network.wait_for("both instances", || {
            Ok(on_c.is_available("shop-2")? && on_c.is_available("shop-1")?)
        })?;

        // The generated master key has outlived the first host, and one export ends the warning everywhere.
        let warns = |host: &Host| anyhow::Ok(host.borealis(&["status", "--cluster", "shop"])?.contains("export-key"));
        ensure!(warns(&b)? && warns(&c)?);
        c.borealis(&["encryption", "export-key", &format!("{}/master.key", store.display())])?;
        network.wait_for("the end of the warning", || Ok(!warns(&b)? && !warns(&c)?))?;

        b.borealis(&["key", "remove", "admin"])?;
        let refusal = on_c
            .aws("sts get-caller-identity")
            .err()
            .context("a revoked key works")?;
        ensure!(refusal.to_string().contains("InvalidClientTokenId"), "{refusal}");
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn any_host_has_the_metrics_of_all_and_an_alarm_reports_a_lost_one() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, _c] = network.three_hosts(&[])?;
        let json = |arguments: &[&str]| -> Result<Value> { Ok(serde_json::from_str(&b.borealis(arguments)?)?) };
        let history = || json(&["--json", "metrics", "WriteQuorum"]);
        network.wait_for("the samples of the first host", || {
            Ok(history()?["series"][0]["values"][0].is_number())
        })?;
        let script = Client::of(&b)?.0
            + "curl -sSf --cacert $AWS_CA_BUNDLE -u $AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY $AWS_ENDPOINT_URL/metrics";
        let scrape = || -> Result<String> {
            let output = Command::new("sh").args(["-c", &script]).output()?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            Ok(String::from_utf8(output.stdout)?)
        };
        network.wait_for("all daemons of all hosts", || {
            let text = scrape()?;
            let is_down = |line: &str| line.starts_with("borealis_") && line.ends_with(" 0");
            Ok(text.matches("\nprocess_threads{daemon=\"gateway\"").count() == 3 && !text.lines().any(is_down))
        })?;

        a.destroy()?;
        network.wait_for("the alarm", || {
            let alarm = json(&["--json", "alarm", "describe", "host-unreachable"]);
            Ok(alarm.is_ok_and(|alarm| alarm["state"] == "alarm"))
        })?;
        ensure!(history()?["missing_hosts"][0] == "host-1");
        ensure!(scrape()?.contains("borealis_host_up{daemon_host=\"host-1\"} 0"));
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_token_works_through_every_host_until_any_host_revokes_its_key() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = network.three_hosts(&[])?;
        a.borealis(&["sql", "-c", "CREATE USER app IN ROLE rds_iam"])?;
        let client = Client::of(&b)?;
        let port = client.aws("rds describe-db-clusters --query 'DBClusters[0].Port'")?;
        let admits = |host| client.logs_in(host, &port);
        ensure!(admits(&a)? && admits(&b)? && admits(&c)?);
        c.borealis(&["key", "remove", "admin"])?;
        ensure!(!admits(&b)?);
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_token_needs_a_key_of_the_region_whose_instance_serves_it() -> Result<()> {
    hosts::isolated(|network| {
        let (_regions, [us, eu]) = Regions::start(network, &[], &[])?;
        us.sql("CREATE USER app IN ROLE rds_iam")?;
        eu.wait_until_equal(&us, "pg_auth_members")?;
        let (of_us, of_eu, host) = (Client::of(&us.host())?, Client::of(&eu.host())?, eu.host());
        ensure!(of_us.logs_in(&host, PORT)? && !of_eu.logs_in(&host, PORT)?);
        ensure!(of_eu.logs_in(&host, PORT + 1)? && !of_us.logs_in(&host, PORT + 1)?);
        Ok(())
    })
}
