//! The procedures by which a writer joins, recovers the group, or releases another writer's volume.
//!
//! They are state machines in the form of futures, and act only through [`Effects`]. The instance process and the test each
//! provide those.

use super::group::{Conflict, Group, Member, Point, Slot};

/// A durable state of a volume.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct State {
    /// Where it is in the volume's log.
    pub point: Point,
    /// Galera's sequence number, up to which it has all commits.
    pub sequence: u64,
}

/// A volume on which no earlier epoch can commit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fenced {
    /// The epoch that was taken for that.
    pub epoch: u64,
    /// The end of its log.
    pub end: State,
}

/// Where a fork is stored. The volume of [`Slot::CLUSTER`] is replaced only if it has had no epoch since the fence.
#[derive(Clone, Copy, Debug)]
pub enum Destination<'a> {
    /// In a slot that does not exist yet.
    New(Slot),
    /// In [`Slot::CLUSTER`], whose volume is discarded.
    Superseding(&'a Fenced),
    /// In [`Slot::CLUSTER`], whose volume is kept for an undo.
    Abandoning(&'a Fenced),
}

/// What the procedures ask of the metadata store, the storage nodes and the servers. After an error the outcome is unknown.
pub trait Effects {
    /// Any failure.
    type Error: From<Conflict>;

    /// Stores [`Group::after`] by compare-and-swap, and returns it.
    fn update(
        &self,
        change: impl Fn(&mut Group) -> Result<(), Conflict>,
    ) -> impl Future<Output = Result<Group, Self::Error>>;

    /// A slot that has never been used.
    fn unused_slot(&self) -> impl Future<Output = Result<Slot, Self::Error>>;

    /// Takes an epoch, and recovers the volume.
    fn fence(&self, slot: Slot) -> impl Future<Output = Result<Fenced, Self::Error>>;

    /// Returns the new volume's ID.
    fn fork(&self, source: &Point, into: Destination<'_>) -> impl Future<Output = Result<String, Self::Error>>;

    /// The reason, if this error of a fork means that the fork was not made and is not worth another attempt.
    fn refusal(error: &Self::Error) -> Option<String>;
}

/// An instance that writes.
#[derive(Clone, Debug)]
pub struct Writer {
    /// Its name.
    pub name: String,
    /// Its volumes are in [`Slot::CLUSTER`].
    pub is_first: bool,
}

/// The volume that a writer opens next. Its server starts after [`Group::confirm`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assignment {
    /// The term in which it is a member.
    pub term: u64,
    /// Where it is.
    pub slot: Slot,
    /// Its ID.
    pub volume: String,
}

impl Writer {
    /// Replaces this writer's volume by a fork of a running writer's. `cut` asks that writer, which must be in the term of `group`.
    ///
    /// The old volume is not used again, because it may end in the middle of DDL that its sequence number does not include.
    pub async fn join<E: Effects>(
        &self,
        effects: &E,
        group: &Group,
        cut: impl Future<Output = Result<State, E::Error>>,
    ) -> Result<Assignment, E::Error> {
        group.require_established(group.term)?;
        let old = group.members.iter().find(|(slot, member)| self.owns(**slot, member));
        let fenced = match old.map(|(slot, _)| *slot).or(self.is_first.then_some(Slot::CLUSTER)) {
            Some(slot) => Some(effects.fence(slot).await?),
            None => None,
        };
        let is_unchanged = |now: &mut Group| {
            now.require_established(group.term)?;
            let own = now.members.iter().find(|(slot, member)| self.owns(**slot, member));
            (own == old).then_some(()).ok_or(Conflict::Changed)
        };
        effects.update(is_unchanged).await?;
        let cut = cut.await?;
        if old
            .and(fenced.as_ref())
            .is_some_and(|old| cut.sequence < old.end.sequence)
        {
            return Err(Conflict::Behind.into());
        }
        let own = self.fork(effects, group.term, &cut.point, fenced.as_ref()).await?;
        let admit = |now: &mut Group| {
            old.map_or(Ok(()), |(slot, member)| now.remove(*slot, member))?;
            now.admit(own.term, own.slot, self.member(&own))
        };
        effects.update(admit).await?;
        Ok(own)
    }

    /// Fences all members, and makes this writer the only one, with the most advanced state or the target of a backtrack.
    pub async fn recover<E: Effects>(&self, effects: &E, seen_term: u64) -> Result<Assignment, E::Error> {
        let mut group = effects.update(|group| group.claim(seen_term, &self.name)).await?;
        while group.backtrack.is_some() {
            group = advance_backtrack(effects, &group).await?;
        }
        let own = self.take_most_advanced(effects, &group).await?;
        effects
            .update(|group| group.establish(own.term, own.slot, self.member(&own)))
            .await?;
        Ok(own)
    }

    /// The same for a server of this `epoch` that has lost its majority. It may continue alone, in the term after `seen_term`, unless
    /// the result is [`Conflict::Behind`]: Galera may drop a commit that the lost writer has already acknowledged.
    pub async fn continue_alone<E: Effects>(
        &self,
        effects: &E,
        seen_term: u64,
        epoch: u64,
        durable_sequence: u64,
    ) -> Result<(), E::Error> {
        let claim = |group: &mut Group| {
            group.slot_of(epoch).ok_or(Conflict::Changed)?;
            group.claim(seen_term, &self.name)
        };
        let group = effects.update(claim).await?;
        let own = group.slot_of(epoch).expect("the claim has found it");
        for slot in group.members.keys().filter(|slot| **slot != own) {
            if durable_sequence < effects.fence(*slot).await?.end.sequence {
                return Err(Conflict::Behind.into());
            }
        }
        let establish = |now: &mut Group| now.establish(group.term, own, group.members[&own].clone());
        effects.update(establish).await.map(drop)
    }

    /// Fences all members, and returns a volume of this writer that has the commits of all of them.
    async fn take_most_advanced<E: Effects>(&self, effects: &E, group: &Group) -> Result<Assignment, E::Error> {
        let mut all = Vec::new();
        for (slot, member) in &group.members {
            all.push((*slot, self.owns(*slot, member), effects.fence(*slot).await?));
        }
        let best = all
            .iter()
            .max_by_key(|(_, is_own, fenced)| (fenced.end.sequence, *is_own));
        let (slot, is_own, best) = best.expect("a group has a member");
        if *is_own {
            return Ok(Assignment {
                term: group.term,
                slot: *slot,
                volume: best.end.point.volume.clone(),
            });
        }
        let old = match all.iter().find(|(_, is_own, _)| *is_own) {
            None if self.is_first => Some(effects.fence(Slot::CLUSTER).await?),
            own => own.map(|(.., fenced)| fenced.clone()),
        };
        self.fork(effects, group.term, &best.end.point, old.as_ref()).await
    }

    async fn fork<E: Effects>(
        &self,
        effects: &E,
        term: u64,
        source: &Point,
        old: Option<&Fenced>,
    ) -> Result<Assignment, E::Error> {
        let (slot, destination) = if self.is_first {
            // A later term fences the volume again before it relies on it, and the fork then fails.
            effects.update(|group| group.require_term(term)).await?;
            (
                Slot::CLUSTER,
                Destination::Superseding(old.expect("the first writer always fences its volume")),
            )
        } else {
            let slot = effects.unused_slot().await?;
            effects.update(|group| group.plan(term, &self.name, slot)).await?;
            (slot, Destination::New(slot))
        };
        let volume = effects.fork(source, destination).await?;
        Ok(Assignment { term, slot, volume })
    }

    fn owns(&self, slot: Slot, member: &Member) -> bool {
        match slot {
            Slot::CLUSTER => self.is_first,
            _ => !self.is_first && member.name == self.name,
        }
    }

    fn member(&self, own: &Assignment) -> Member {
        Member {
            name: self.name.clone(),
            volume: own.volume.clone(),
            epoch: None,
        }
    }
}

/// Removes the member of an absent writer. The server of `epoch` is in the term of `group`, and has made `durable_sequence` durable.
pub async fn release<E: Effects>(
    effects: &E,
    group: &Group,
    absent: Slot,
    epoch: u64,
    durable_sequence: u64,
) -> Result<(), E::Error> {
    if durable_sequence < effects.fence(absent).await?.end.sequence {
        return Err(Conflict::Behind.into());
    }
    let remove = |now: &mut Group| {
        now.require_established(group.term)?;
        now.remove(absent, &group.members[&absent])?;
        now.planned.remove(&group.members[&absent].name);
        now.slot_of(epoch).map(drop).ok_or(Conflict::Changed)
    };
    effects.update(remove).await.map(drop)
}

/// Takes one of the two steps of a backtrack. The first brings all commits into [`Slot::CLUSTER`], so that an undo has them.
async fn advance_backtrack<E: Effects>(effects: &E, group: &Group) -> Result<Group, E::Error> {
    let backtrack = group.backtrack.as_ref().expect("the caller has seen it");
    let Some(abandons) = &backtrack.abandons else {
        let first = Writer {
            name: String::new(),
            is_first: true,
        };
        let whole = first.take_most_advanced(effects, group).await?;
        let gather = |now: &mut Group| {
            now.require_term(group.term)?;
            now.members = [(whole.slot, first.member(&whole))].into();
            now.backtrack.as_mut().ok_or(Conflict::Changed)?.abandons = Some(whole.volume.clone());
            Ok(())
        };
        return effects.update(gather).await;
    };
    let (present, mut refusal) = (effects.fence(Slot::CLUSTER).await?, None);
    effects.update(|now| now.require_term(group.term)).await?;
    if present.end.point.volume == *abandons
        && let Err(error) = effects.fork(&backtrack.to, Destination::Abandoning(&present)).await
    {
        refusal = Some(E::refusal(&error).ok_or(error)?);
    }
    let complete = |now: &mut Group| {
        now.require_term(group.term)?;
        (now.backtrack, now.refusal) = (None, refusal.clone());
        Ok(())
    };
    effects.update(complete).await
}
