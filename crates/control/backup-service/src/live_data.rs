//! Reduces a snapshot to the data of its moment, for a copy or a share link.
//!
//! A snapshot consists of a base backup and later changes, which include every earlier row and every dropped table.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};

use anyhow::{Context, Result};
use archive::{ArchiveError, Part, Plan, PlanWriter, read_blocks, read_each, read_outlines, read_settings};
use cluster_config::engines;
use compute::copy_rules::FileFilter;
use control_api::error;
use encryption::DataKey;
use object_store::Store;
use page_store::{Failure, LiveCut, LiveGroup, LivePage, LivePass};
use units::{ForkKey, GroupId};
use wire_format::versions::{BlockName, Origin, Run, VersionCursor, Versions};

use crate::restore::series_of;

/// A snapshot that can be read.
pub struct LiveData<'a> {
    /// Its repository.
    pub store: &'a dyn Store,
    /// Its objects.
    pub plan: &'a Plan,
    /// Their data keys.
    pub keys: &'a [DataKey],
}

type Groups<'a> = BTreeMap<GroupId, LiveGroup<'a>>;

impl LiveData<'_> {
    /// Writes its live pages and its settings, and returns their plan. `progress` gets the bytes that were read so far. An error of a
    /// repository is an [`ArchiveError`].
    pub fn write(&self, mut writer: PlanWriter<'_>, progress: &dyn Fn(u64)) -> Result<Plan> {
        let (series, read_bytes) = (series_of(self.plan)?, Cell::new(0));
        let mut redo = engines::redo().into_iter();
        let engine = redo.find(|engine| engine.id() == self.plan.shape.engine);
        let engine = engine.context("a known engine has redo")?;
        let cut = LiveCut {
            path: &self.plan.path,
            lsn: self.plan.cut.position.lsn,
            engine: &*engine,
        };
        let count = |bytes: u64| progress(read_bytes.replace(read_bytes.get() + bytes) + bytes);
        let groups = self.open_groups(cut, &count)?;
        let values = groups.values().flat_map(LiveGroup::values);
        let values = values.map(|(name, value)| (name.to_owned(), value.clone())).collect();
        let rules = engines::of(series.engine()).copy_rules(&values)?;
        for (id, group) in &groups {
            let mut pass = LivePass::default();
            for page in group.pages(None).map_err(typed)? {
                let page = page.map_err(typed)?;
                if !rules.files.contains_key(&page.key.fork) {
                    add(&mut writer, *id, pass.push(page))?;
                }
            }
            add(&mut writer, *id, pass.finish_with(group, rules.omitted_values))?;
        }
        for (fork, filter) in rules.files {
            write_filtered(&mut writer, &groups, fork, filter)?;
        }
        let settings = read_settings(self.store, &self.plan.settings, self.keys)?;
        Ok(writer.finish(self.plan, &settings, &[])?)
    }

    fn open_groups<'a>(&'a self, cut: LiveCut<'a>, count: &'a dyn Fn(u64)) -> Result<Groups<'a>> {
        let mut found = BTreeMap::<GroupId, (Vec<Run>, Vec<Origin>)>::new();
        for (_, outlines) in read_each(&self.plan.data, |name| read_outlines(self.store, name, 0, self.keys)) {
            for (group, outline) in outlines? {
                let ((runs, origins), mut origin) = (found.entry(group).or_default(), outline.origin);
                for run in outline.runs {
                    origins.push(origin);
                    origin.offset += run.bytes();
                    runs.push(run);
                }
            }
        }
        let open = |(id, (runs, origins)): (GroupId, (Vec<Run>, Vec<Origin>))| {
            let own = runs.clone();
            let read = move |index: usize, range: std::ops::Range<usize>| {
                let bytes = |range: std::ops::Range<usize>| {
                    own[index].blocks[range]
                        .iter()
                        .map(|block: &BlockName| u64::from(block.bytes))
                        .sum::<u64>()
                };
                let origin = Origin {
                    offset: origins[index].offset + bytes(0..range.start),
                    ..origins[index]
                };
                count(bytes(range.clone()));
                Ok(read_blocks(self.store, origin, &own[index].blocks[range], self.keys)?)
            };
            Ok((id, LiveGroup::open(runs, Box::new(read), cut).map_err(typed)?))
        };
        found.into_iter().map(open).collect()
    }
}

/// Passes a file through its filter from beginning to end. Its stripes may lie in several groups, each of which gets a pass for it.
fn write_filtered(
    writer: &mut PlanWriter<'_>,
    groups: &Groups<'_>,
    fork: ForkKey,
    mut filter: FileFilter,
) -> Result<()> {
    let mut sources = Vec::new();
    for (id, group) in groups {
        let mut pages = group.pages(Some(fork)).map_err(typed)?;
        sources.push((pages.next().transpose().map_err(typed)?, *id, pages));
    }
    let (mut passes, mut waiting) = (
        BTreeMap::<GroupId, LivePass>::new(),
        VecDeque::<(GroupId, LivePage)>::new(),
    );
    let (mut bytes, mut filtered_bytes, mut next_block) = (Vec::new(), 0, 0);
    loop {
        sources.retain(|(head, ..)| head.is_some());
        let first = sources
            .iter_mut()
            .min_by_key(|(head, ..)| head.as_ref().map(|page| page.key));
        let is_end = first.is_none();
        if let Some((head, id, pages)) = first
            && let Some(page) = std::mem::replace(head, pages.next().transpose().map_err(typed)?)
        {
            let hole_bytes =
                (page.key.block - std::mem::replace(&mut next_block, page.key.block + 1)) as usize * page.image.len();
            bytes.resize(bytes.len() + hole_bytes, 0);
            bytes.extend_from_slice(&page.image);
            waiting.push_back((*id, page));
        }
        filtered_bytes += filter(&mut bytes[filtered_bytes..], is_end);
        while let Some((_, page)) = waiting.front() {
            // The buffer ends with the last page that was read.
            let end = bytes.len() - (next_block - page.key.block - 1) as usize * page.image.len();
            let Some((id, mut page)) = waiting.pop_front_if(|_| end <= filtered_bytes) else {
                break;
            };
            let start = end - page.image.len();
            page.image.copy_from_slice(&bytes[start..end]);
            add(writer, id, passes.entry(id).or_default().push(page))?;
        }
        // Only what the waiting pages need is kept.
        let needed_bytes = waiting
            .front()
            .map_or(0, |(_, page)| (next_block - page.key.block) as usize * page.image.len());
        let done_bytes = filtered_bytes.min(bytes.len() - needed_bytes);
        bytes.drain(..done_bytes);
        filtered_bytes -= done_bytes;
        if is_end {
            assert!(waiting.is_empty(), "a filter completes the file at its end");
            return passes
                .into_iter()
                .try_for_each(|(id, pass)| add(writer, id, pass.finish()));
        }
    }
}

fn add(
    writer: &mut PlanWriter<'_>,
    group: GroupId,
    parts: impl IntoIterator<Item = (VersionCursor, Versions)>,
) -> Result<()> {
    for (
        from,
        Versions {
            next, runs, content, ..
        },
    ) in parts
    {
        writer.add(
            Part {
                group,
                from,
                next,
                runs,
                content,
            },
            &[],
        )?;
    }
    Ok(())
}

fn typed(failure: Failure) -> anyhow::Error {
    match failure.downcast::<ArchiveError>() {
        Ok(error) => (*error).into(),
        Err(other) => error!(Corruption, "the snapshot's pages cannot be built: {other}"; "`borealis backup verify` checks its objects").into(),
    }
}
