//! The connections between a receiver's [`Replication`] and the [`Subscriber`]s on the primary's storage nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use node_core::subscriber::Subscriber;
use units::{Lsn, Position};
use volume::VolumeDescriptor;
use volume::replication::{Replication, ReplicationEffect, TICK};
use wire_format::stream::{Command, HEARTBEAT, Update};

use super::network::{Pipe, RegionId};
use super::{CALM_FROM, GlobalWorld};
use crate::Broken;
use crate::names::node_named;

pub(super) struct Stream {
    pub(super) replication: Replication,
    from: RegionId,
    source: VolumeDescriptor,
    connections: BTreeMap<String, Connection>,
    effects: Vec<ReplicationEffect>,
    ticked_at: Duration,
}

struct Connection {
    node_started_at: Option<Duration>,
    subscriber: Subscriber,
    commands: Pipe<Command>,
    updates: Pipe<Update>,
    updated_at: Duration,
}

impl Stream {
    pub(super) fn new(from: RegionId, source: &VolumeDescriptor, after: Lsn, window_bytes: u64) -> Stream {
        Stream {
            replication: Replication::new(source, after, window_bytes).expect("a recorded volume has a path"),
            from,
            source: source.clone(),
            connections: BTreeMap::new(),
            effects: Vec::new(),
            ticked_at: Duration::ZERO,
        }
    }

    pub(super) fn set_source(&mut self, source: &VolumeDescriptor) {
        if self.source.timelines != source.timelines {
            self.source = source.clone();
            let continued = self.replication.set_source(source, &mut self.effects);
            continued.expect("the sources of one term continue each other");
        }
    }
}

impl GlobalWorld {
    pub(super) fn step_stream(&mut self, at: RegionId, stream: &mut Stream) {
        self.send_commands(stream);
        if stream.ticked_at + TICK <= self.now {
            stream.ticked_at = self.now;
            self.reconnect(at, stream);
            stream.replication.tick(self.now, &mut stream.effects);
        }
        let storage = &self.regions[stream.from].storage;
        for (name, connection) in &mut stream.connections {
            let (index, subscriber) = (node_named(name), &mut connection.subscriber);
            let node = &storage.nodes[index];
            if storage.is_running(index) && node.started_at == connection.node_started_at && self.random.chance(500) {
                if self.network.passes(self.now, at, stream.from) {
                    for command in connection.commands.receive(self.now) {
                        subscriber.apply(command).expect("a receiver sends only valid commands");
                    }
                }
                let update = subscriber.read(subscriber.plan(&node.segments), node.disk.store());
                if !update.batches.is_empty()
                    || !update.refusals.is_empty()
                    || connection.updated_at + HEARTBEAT <= self.now
                {
                    connection.updated_at = self.now;
                    connection.updates.send(self.now, update);
                }
            }
            if self.network.passes(self.now, stream.from, at) {
                for update in connection.updates.receive(self.now) {
                    stream.replication.update(self.now, name, update, &mut stream.effects);
                }
            }
        }
    }

    fn reconnect(&mut self, at: RegionId, stream: &mut Stream) {
        for name in Vec::from_iter(stream.replication.nodes().into_keys().map(str::to_owned)) {
            let node_started_at = self.regions[stream.from].storage.nodes[node_named(&name)].started_at;
            let breaks = self.now < CALM_FROM && self.random.chance(5);
            match stream.connections.get(&name) {
                Some(connection) if breaks || connection.node_started_at != node_started_at => {
                    stream.connections.remove(&name);
                    stream.replication.disconnected(&name);
                }
                None if node_started_at.is_some() && self.network.connects(self.now, at, stream.from) => {
                    stream.replication.connected(self.now, &name, &mut stream.effects);
                    let connection = Connection {
                        node_started_at,
                        subscriber: Subscriber::new(stream.source.volume),
                        commands: Pipe::new(),
                        updates: Pipe::new(),
                        updated_at: self.now,
                    };
                    stream.connections.insert(name, connection);
                    self.send_commands(stream);
                }
                _ => {}
            }
        }
    }

    fn send_commands(&mut self, stream: &mut Stream) {
        for effect in stream.effects.drain(..) {
            let ReplicationEffect::Send { node, mut command } = effect else {
                self.report.segment_switches += 1;
                continue;
            };
            if let (Some(Broken::FeedBeyondDurable), Command::Follow { path, .. }) = (self.broken, &mut command) {
                // A segment takes everything below a path's last branch for durable.
                let far = Position::new(path.epoch(), Lsn::from_raw(1 << 40));
                *path = path.ending_at(far).expect("the last timeline has no end");
            }
            let connection = stream
                .connections
                .get_mut(&node)
                .expect("commands go to connected nodes");
            connection.commands.send(self.now, command);
        }
    }
}
