//! The configuration of an instance of MariaDB or MySQL.

use std::sync::Arc;

use cluster_records::events;
use cluster_records::layout::{Cluster, Stage};
use compute::capacity::CapacityFile;
use compute_innodb::config::{Config, MemorySource};
use compute_innodb::options::{InstanceSettings, InstanceSource};
use compute_postgresql::config::{CERTIFICATE_FILE, CERTIFICATE_KEY_FILE, CERTIFICATES_FOLDER, InstanceConfig};
use compute_postgresql::managed_settings::lines;

/// `server` is what only one of them has.
pub(in crate::engines) fn config<S>(cluster: &Cluster, config: InstanceConfig, server: S) -> Config<S> {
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
        secrets: config.secrets.clone(),
        report_difference: Arc::new(report_difference),
        server,
        autoscales: Arc::new(autoscales),
        settings: source(&config, cluster.has_several_writers()),
        memory: memory(&config),
        local_encryption: config.local_encryption,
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

/// Reads an instance's class and parameters whenever its server needs them.
fn source(config: &InstanceConfig, has_peers: bool) -> InstanceSource {
    let config = config.clone();
    Arc::new(move || {
        let managed = config.latest_managed();
        InstanceSettings {
            memory_bytes: managed.usable_bytes(),
            lines: lines(&managed.parameters),
            has_peers,
        }
    })
}

/// What the instance's buffer pool is sized from.
fn memory(config: &InstanceConfig) -> MemorySource {
    MemorySource {
        is_additional: config.cluster_key.is_some(),
        range_max: config.range_max.clone(),
        name: config.name.clone(),
        local_readers: config.local_readers.clone(),
        capacity: CapacityFile::beside(&config.status_socket()),
    }
}
