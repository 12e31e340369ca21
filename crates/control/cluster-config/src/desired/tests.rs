use metadata_store::MemoryStore;

use super::*;

fn instance(name: &str, reader: bool) -> InstanceEntry {
    InstanceEntry {
        identifier: None,
        identity: Identity::of(name.to_owned()),
        name: name.to_owned(),
        port: 1,
        retired: false,
        reader,
        tier: None,
        is_draining: false,
        host: None,
    }
}

fn cluster() -> Cluster {
    let text = r#"{"format_version": 6, "cluster": "", "port": 1, "storage": [], "instances": [], "stopped": []}"#;
    Cluster {
        identity: Identity::of("c".to_owned()),
        instances: vec![instance("a", false), instance("b", true)],
        ..serde_json::from_str(text).expect("a cluster")
    }
}

fn roles(instances: &[InstanceEntry]) -> Vec<(&str, bool)> {
    instances.iter().map(|one| (one.name.as_str(), one.reader)).collect()
}

#[test]
fn a_change_that_reached_only_the_store_is_completed_and_keeps_a_later_failover() -> Result<()> {
    let (store, mut file) = (MemoryStore::default(), cluster());
    let mut changed = file.clone();
    changed.instances.push(instance("c", true));
    commit_to(&store, "main", &mut changed)?;
    (file.instances[0].reader, file.instances[1].reader) = (true, false);

    assert!(
        commit_to(&store, "main", &mut file.clone()).is_err(),
        "it would undo the change"
    );
    let file = synchronize_with(&store, "main", &file)?.context("the store is ahead")?;
    assert_eq!(roles(&file.instances), [("a", true), ("b", false), ("c", true)]);
    assert!(synchronize_with(&store, "main", &file)?.is_none());
    let stored = read(&store, "c")?.context("it is stored")?;
    assert_eq!(roles(&stored.instances), roles(&file.instances));
    Ok(())
}

#[test]
fn an_interrupted_removal_is_completed_but_never_removes_the_writer() -> Result<()> {
    let (store, mut file) = (MemoryStore::default(), cluster());
    let mut changed = file.clone();
    changed.forget_instance("b");
    commit_to(&store, "main", &mut changed)?;
    let completed = synchronize_with(&store, "main", &file)?.context("the store is ahead")?;
    assert_eq!(roles(&completed.instances), [("a", false)]);

    (file.instances[0].reader, file.instances[1].reader) = (true, false);
    let completed = synchronize_with(&store, "main", &file)?.context("the store is ahead")?;
    assert_eq!(roles(&completed.instances), [("a", true), ("b", false)]);
    Ok(())
}

#[test]
fn a_store_that_went_back_in_time_undoes_nothing() -> Result<()> {
    let (store, old_store, mut file) = (MemoryStore::default(), MemoryStore::default(), cluster());
    commit_to(&old_store, "main", &mut file)?;
    file.forget_instance("b");
    commit_to(&store, "main", &mut file)?;
    assert!(synchronize_with(&old_store, "main", &file)?.is_none());
    let stored = read(&old_store, "c")?.context("it is stored")?;
    assert_eq!((stored.head.generation, stored.instances.len()), (2, 1));
    forget(&old_store, "c")?;
    assert!(records::read(&old_store, "")?.is_empty());
    Ok(())
}

fn update_on_host(store: &MemoryStore, file: &Cluster, mut change: impl FnMut(&mut Cluster)) -> Result<Cluster> {
    let updated = shared::update_in(store, &Layout::new("unused".into()), file, |cluster| {
        change(cluster);
        Ok(())
    });
    Ok(updated?.0)
}

#[test]
fn concurrent_changes_of_two_hosts_are_both_kept() -> Result<()> {
    let (store, file, mut other) = (MemoryStore::default(), cluster(), Some(instance("c", true)));
    let latest = update_on_host(&store, &file, |cluster| {
        if let Some(other) = other.take() {
            update_on_host(&store, &file, |cluster| cluster.instances.push(other.clone())).expect("it commits first");
        }
        cluster.forget_instance("b");
    })?;
    assert_eq!(roles(&latest.instances), [("a", false), ("c", true)]);
    assert_eq!(latest.generation, 2);
    Ok(())
}

#[test]
fn the_named_writer_overrides_the_stored_roles_and_a_host_keeps_its_ports() -> Result<()> {
    let (store, mut file) = (MemoryStore::default(), cluster());
    update_on_host(&store, &file, |cluster| cluster.successors.push(instance("s", false)))?;
    file.instances[1].port = 2;
    let desired = &shared::Watcher::default().read(&store)?.clusters["c"];
    let render = |named| {
        desired
            .render(&file, Some(named))
            .expect("the store is ahead")
            .instances
    };
    assert_eq!(roles(&render("b")), [("a", true), ("b", false)]);
    assert_eq!(roles(&render("s")), [("b", true), ("s", false)]);
    assert_eq!(roles(&render("unknown")), [("a", false), ("b", true)]);
    assert_eq!(render("a")[1].port, 2);
    file.generation = 2;
    assert!(
        desired.render(&file, Some("a")).is_none(),
        "the store went back in time"
    );
    Ok(())
}

#[test]
fn a_host_that_was_away_does_not_publish_a_removed_cluster() -> Result<()> {
    let (store, mut watcher) = (MemoryStore::default(), shared::Watcher::default());
    let file = update_on_host(&store, &cluster(), |_| ())?;
    assert_eq!(watcher.read(&store)?.clusters.len(), 1);
    shared::record_removal(&store, "c")?;
    forget(&store, "c")?;
    assert!(update_on_host(&store, &file, |_| ()).is_err());
    let view = watcher.read(&store)?;
    assert!(view.clusters.is_empty() && view.removed.contains("c"));
    Ok(())
}
