//! A recovering writer whose every step a script takes.

use super::*;

/// Somebody who opens the volume.
pub struct RecoveringWriter {
    pub(super) epoch: Epoch,
    pub(super) revision: u64,
    pub opening: VolumeRecovery,
    pub(super) reached: BTreeSet<char>,
    pub(super) effects: Vec<RecoveryEffect>,
    /// What becomes of every promise on its way, if a rule is broken.
    pub lies: Option<fn(&mut Promised)>,
    pub(super) swap: Option<VolumeDescriptor>,
    pub(super) opened: Option<RecoveredVolume>,
    pub(super) now: Duration,
}

impl RecoveringWriter {
    /// Reaches these copies and hears them, for as long as there is anything to say.
    pub fn reach(&mut self, six: &mut Six, names: &str) -> Result<(), RecoveryError> {
        for name in names.chars() {
            self.reached.insert(name);
            self.opening.connected(id(name), &mut self.effects);
        }
        self.go_on(six)
    }

    /// These copies can no longer be reached.
    pub fn leave(&mut self, names: &str) {
        for name in names.chars() {
            self.reached.remove(&name);
            self.opening.disconnected(id(name), &mut self.effects);
        }
    }

    fn go_on(&mut self, six: &mut Six) -> Result<(), RecoveryError> {
        // Two ticks: long enough that no further answer is waited for, and that who refused is asked again.
        for _ in 0..2 {
            self.hear(six)?;
            self.now += Duration::from_secs(1);
            self.opening.tick(self.now, &mut self.effects)?;
        }
        self.hear(six)
    }

    fn hear(&mut self, six: &mut Six) -> Result<(), RecoveryError> {
        for _ in 0..MESSAGES_MAX {
            if self.effects.is_empty() {
                return Ok(());
            }
            match self.effects.remove(0) {
                RecoveryEffect::Send { segment, request } if self.reached.contains(&name(segment)) => {
                    let mut response = six.ask(name(segment), &request);
                    if let (Some(lies), Response::Promised(promised)) = (self.lies, &mut response) {
                        lies(promised);
                    }
                    self.opening.response(self.now, segment, response, &mut self.effects)?;
                }
                RecoveryEffect::Send { .. } => {}
                RecoveryEffect::CompareAndSwap(descriptor) => self.swap = Some(descriptor),
                RecoveryEffect::Connect(..) => unreachable!("there is one group"),
                RecoveryEffect::Create { .. } => unreachable!("nobody replaces copies outright"),
                RecoveryEffect::Recovered(opened) => self.opened = Some(*opened),
            }
        }
        panic!("there is no end of messages");
    }

    /// Where the new timeline is to begin, once a write quorum has everything up to there.
    pub fn candidate(&self) -> Option<Lsn> {
        self.swap
            .as_ref()
            .and_then(|descriptor| descriptor.last().map(|last| last.branch))
    }

    /// Changes the descriptor, if it is still what was read; then the reign begins.
    pub fn descriptor(&mut self, store: &mut Store, six: &mut Six) -> Result<RecoveredVolume, RecoveryError> {
        let descriptor = self.swap.take().expect("there is a candidate on a write quorum");
        let swapped = (store.epoch, store.revision) == (self.epoch, self.revision);
        if swapped {
            store.revision += 1;
            store.descriptor = descriptor;
        }
        self.opening.recorded(swapped, &mut self.effects)?;
        self.go_on(six)?;
        Ok(self.opened.take().expect("a complete copy tells the marks"))
    }
}
