//! Keeps one sampler running for each instance on this host, and maintains their files.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::Thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_records::cluster_cache::ClusterCache;
use cluster_records::files::remove_folder;
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::Layout;
use daemon_clients::auto_pause::is_instance_paused;
use load_sample::Counters;

use crate::history::{self, History};
use crate::sampler::{Latest, Sampler};
use crate::{prices, window};

const COUNTERS_AGE_MAX: Duration = Duration::from_secs(3);

/// By the names of the cluster and the instance. A sampler ends when its entry is removed.
type Running = BTreeMap<(String, String), (History, Arc<Latest>, Thread)>;

/// The samplers of this host.
#[derive(Default)]
pub struct Samplers {
    running: Mutex<Running>,
    clusters: Mutex<ClusterCache>,
}

impl Samplers {
    /// Starts the samplers of new instances, wakes those of resumed ones, and ends those of removed ones.
    pub fn reconcile(&self, home: &Layout) -> Result<()> {
        let (hosts, mut wanted) = (Hosts::load(home)?, BTreeMap::new());
        let clusters = self.clusters.lock().expect("no holder has panicked").clusters(home)?;
        for (layout, cluster) in clusters
            .iter()
            .filter(|(_, cluster)| cluster.exists() && !cluster.identity.id.is_empty())
        {
            for instance in cluster
                .instances
                .iter()
                .filter(|one| !one.retired && hosts::is_local(hosts.as_ref(), &one.host))
            {
                let history = History::of(home, &cluster.identity.id, instance);
                wanted.insert((layout.name().to_owned(), instance.name.clone()), (layout, history));
            }
        }
        self.running()
            .retain(|names, (history, ..)| wanted.get(names).is_some_and(|(_, wanted)| wanted == history));
        for (names, (layout, history)) in wanted {
            if let Some((.., thread)) = self.running().get(&names) {
                if !is_instance_paused(layout, &history.instance) {
                    thread.unpark();
                }
                continue;
            }
            let latest = Arc::default();
            let sampler = Sampler::new(layout.clone(), history.clone(), Arc::downgrade(&latest))?;
            let spawned = std::thread::Builder::new()
                .name("load-sampler".to_owned())
                .spawn(|| sampler.run())?;
            self.running()
                .insert(names, (history, latest, spawned.thread().clone()));
        }
        Ok(())
    }

    /// The counters of an instance on this host and their time, if its server has answered within the last few seconds.
    pub fn counters(&self, cluster: &str, instance: &str) -> Option<(Instant, Counters)> {
        let latest = Arc::clone(&self.running().get(&(cluster.to_owned(), instance.to_owned()))?.1);
        let (arrived_at, counters) = (*latest.lock().expect("no holder has panicked"))?;
        (arrived_at.elapsed() < COUNTERS_AGE_MAX).then_some((arrived_at, counters))
    }

    fn running(&self) -> MutexGuard<'_, Running> {
        self.running.lock().expect("no holder has panicked")
    }
}

/// Rolls up and expires the histories, deletes those of removed clusters, and writes the default price file if there is none.
///
/// A history that fails does not keep the others from being maintained.
pub fn maintain(home: &Layout) -> Result<()> {
    // The folders are listed first, so that none of them belongs to a cluster that is newer than the list of clusters.
    let (ids, clusters) = (history::names(&history::root(home))?, home.clusters()?);
    let mut results = vec![prices::create_file(home)];
    for id in ids {
        if clusters
            .iter()
            .any(|(_, cluster)| cluster.exists() && cluster.identity.id == id)
        {
            results.extend(
                History::all(home, &id)?
                    .iter()
                    .map(|history| history.maintain(window::now())),
            );
        } else {
            results.push(remove_folder(&history::root(home).join(id)));
        }
    }
    results.into_iter().collect()
}
