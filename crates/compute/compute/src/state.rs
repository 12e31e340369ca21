//! Reads catalog and pages as of one position, before a server runs or without one.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use node_link::CallError;
use tokio::time::{Instant, timeout_at};
use units::{Epoch, ForkKey, Lsn, PageKey, Position, RelationKey};
use volume::stripes::Geometry;
use wire_format::{CatalogEntry, CatalogKey, Refusal, Request, Response, SentPage};

use crate::catalog::Catalog;
use crate::latency::reply_time;
use crate::pages::{Asked, ReadCopy};

/// Pages asked for at once.
const PAGES_AT_ONCE: u32 = 64;
/// Catalog entries asked for at once. A node answers fewer where they are large.
const ENTRIES_AT_ONCE: u32 = 5000;
const RETRY_PAUSE: Duration = Duration::from_millis(5);
/// How long one copy may take for an answer before the next is asked; doubles once all were asked, because all may be slow.
const PATIENCE: Duration = Duration::from_secs(1);
/// Another host may have failed silently, so the next segment is asked as well after this fraction of the time.
const REMOTE_PATIENCE_SHARE: u32 = 5;
/// How long a segment that waits for a backup is asked again.
const FETCH_PATIENCE: Duration = Duration::from_millis(150);

/// No copy could answer.
#[derive(Debug, thiserror::Error)]
#[error("{what} could not be read from any segment: {why}")]
pub struct Unreachable {
    what: &'static str,
    /// What the last one said.
    why: String,
}

/// Reads as of one position, from whichever copy is complete enough.
#[derive(Clone)]
pub struct StateReader {
    pub(crate) copies: Vec<Rc<ReadCopy>>,
    pub(crate) epoch: Epoch,
    pub(crate) at: Lsn,
    pub(crate) limit: Duration,
}

impl StateReader {
    /// Asks one copy after the other until one answers with something that `useful` takes.
    pub async fn ask<T>(
        &self,
        what: &'static str,
        request: impl Fn(&ReadCopy) -> Request,
        useful: impl Fn(Response) -> Result<T, String>,
    ) -> Result<T, Unreachable> {
        let deadline = Instant::now() + self.limit;
        let mut patience = PATIENCE;
        let mut why = "no segment is connected".to_owned();
        while Instant::now() < deadline {
            let connected = self.copies.iter().filter(|copy| copy.link.is_connected());
            let mut connected: Vec<&Rc<ReadCopy>> = connected.collect();
            // A copy that left a question open comes last.
            connected.sort_by_key(|copy| (copy.is_suspect(), copy.link.in_flight(), copy.link.distance()));
            let (mut candidates, mut asked) = (connected.into_iter(), Asked::default());
            while 0 < candidates.len() || !asked.is_empty() {
                let mut pause = patience;
                if let Some(copy) = candidates.next() {
                    asked.add(copy.clone(), call_while_fetching(copy, request(copy)));
                    if let Some(round_trip) = copy.link.remote_round_trip().filter(|_| 0 < candidates.len()) {
                        pause = reply_time(patience / REMOTE_PATIENCE_SHARE, round_trip);
                    }
                }
                match timeout_at(deadline.min(Instant::now() + pause), asked.answer()).await {
                    Ok((copy, answer)) => match answer.map_err(|error| error.to_string()).and_then(&useful) {
                        Ok(answer) => return Ok(answer),
                        Err(said) => why = format!("{}: {said}", copy.node),
                    },
                    Err(_) => {
                        why = format!("{}: no answer in time", asked.nodes().join(", "));
                        asked.copies().for_each(ReadCopy::note_late);
                        if patience <= pause {
                            asked = Asked::default();
                        }
                    }
                }
            }
            patience = (2 * patience).min(self.limit);
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Err(Unreachable { what, why })
    }

    /// The whole catalog.
    pub(crate) async fn catalog(&self, geometry: Geometry, groups_count: usize) -> Result<Catalog, Unreachable> {
        let mut catalog = Catalog::new(geometry, groups_count);
        let mut after: Option<CatalogKey> = None;
        loop {
            let entries = self.entries(after, ENTRIES_AT_ONCE).await?;
            // Answers are bounded in bytes, too: a short one is not the last one.
            let Some(last) = entries.last() else {
                return Ok(catalog);
            };
            after = Some(last.key.clone());
            for entry in &entries {
                catalog.take(&entry.key, entry.value.as_ref());
            }
        }
    }

    /// The entries that give these stripes of a fork their groups.
    pub(crate) async fn stripes(&self, fork: ForkKey, stripes: Range<u32>) -> Result<Vec<CatalogEntry>, Unreachable> {
        let key = |fork, first| CatalogKey::Stripes { fork, first };
        let relation_before = RelationKey {
            relation: fork.relation.relation.saturating_sub(1),
            ..fork.relation
        };
        let mut after = match (stripes.start.checked_sub(1), fork.fork.checked_sub(1)) {
            (Some(stripe), _) => key(fork, stripe),
            (None, Some(number)) => key(fork.relation.fork(number), u32::MAX),
            (None, None) => key(relation_before.fork(u8::MAX), u32::MAX),
        };
        let (last, mut found) = (key(fork, stripes.end.saturating_sub(1)), Vec::new());
        while after < last {
            let entries = self
                .entries(Some(after), ENTRIES_AT_ONCE.min(stripes.len() as u32))
                .await?;
            after = entries.last().map_or(&last, |entry| &entry.key).clone();
            found.extend(entries.into_iter().filter(|entry| entry.key <= last));
        }
        Ok(found)
    }

    async fn entries(&self, after: Option<CatalogKey>, entries_max: u32) -> Result<Vec<CatalogEntry>, Unreachable> {
        let request = |copy: &ReadCopy| Request::ScanCatalog {
            segment: copy.segment,
            epoch: self.epoch,
            read_point: self.at,
            needed: Position::new(self.epoch, self.at),
            after: after.clone(),
            entries_max,
        };
        let useful = |response| match response {
            Response::Catalog(entries) => Ok(entries),
            other => Err(said(other)),
        };
        self.ask("the catalog", request, useful).await
    }

    /// Pages of one fork.
    pub async fn pages(&self, first: PageKey, count: u32) -> Result<Vec<SentPage>, Unreachable> {
        let mut pages = Vec::new();
        while (pages.len() as u32) < count {
            let done = pages.len() as u32;
            let wanted = (count - done).min(PAGES_AT_ONCE);
            let first = first.fork.page(first.block + done);
            let request = |copy: &ReadCopy| Request::ReadPages {
                segment: copy.segment,
                epoch: self.epoch,
                read_point: self.at,
                needed: Position::new(self.epoch, self.at),
                first,
                count: wanted,
            };
            let part = self.ask("pages", request, |response| match response {
                Response::Pages(pages) if pages.len() == wanted as usize => Ok(pages),
                other => Err(said(other)),
            });
            pages.extend(part.await?);
        }
        Ok(pages)
    }
}

/// Stays with a segment that waits for a backup, because the next one would have to fetch the same blocks.
async fn call_while_fetching(copy: &ReadCopy, request: Request) -> Result<Response, CallError> {
    let began = Instant::now();
    loop {
        let response = copy.link.call(request.clone()).await?;
        if !matches!(response, Response::Refused(Refusal::NotFetched { .. })) || FETCH_PATIENCE <= began.elapsed() {
            return Ok(response);
        }
        copy.fetching_at.set(Some(Instant::now()));
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// What a copy said instead of an answer.
pub fn said(response: Response) -> String {
    match response {
        Response::Refused(refusal) => refusal.to_string(),
        _ => "an answer to another question".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use units::{ForkKey, RelationKey, fork};

    use super::*;
    use crate::fake_node::{Node, copy, on_one_thread};

    fn fork(relation: u32) -> ForkKey {
        RelationKey {
            tablespace: 1663,
            database: 5,
            relation,
        }
        .fork(fork::MAIN)
    }

    fn reader(copies: Vec<Rc<ReadCopy>>, limit: Duration) -> StateReader {
        let at = Lsn::from_raw(5000);
        StateReader {
            copies,
            epoch: Epoch::from_raw(7),
            at,
            limit,
        }
    }

    #[test]
    fn a_copy_that_hangs_holds_up_one_question_and_not_for_long() {
        on_one_thread(async {
            let (tell, _asked) = tokio::sync::mpsc::unbounded_channel();
            let copies = vec![
                copy("storage-1", Node::Hangs).await,
                copy("storage-2", Node::Tells(tell)).await,
            ];
            let began = Instant::now();
            // Several questions.
            let reader = reader(copies, Duration::from_secs(20));
            let pages = timeout_at(began + 5 * PATIENCE, reader.pages(fork(9).page(0), 5 * PAGES_AT_ONCE));
            let pages = pages.await.expect("within its limit").expect("the second answers");
            assert_eq!(pages.len(), 5 * PAGES_AT_ONCE as usize);
            assert!(began.elapsed() < 2 * PATIENCE, "{:?}", began.elapsed());
        });
    }

    #[test]
    fn where_nobody_answers_the_limit_counts() {
        on_one_thread(async {
            let copies = vec![copy("storage-1", Node::Hangs).await];
            let reader = reader(copies, Duration::from_millis(100));
            let pages = timeout_at(
                Instant::now() + Duration::from_secs(10),
                reader.pages(fork(9).page(0), 1),
            );
            let error = pages.await.expect("within its limit").expect_err("nobody answers");
            assert!(error.why.contains("no answer in time"), "{error}");
        });
    }

    #[test]
    fn patience_does_not_overflow_in_hundreds_of_quick_refusals() {
        on_one_thread(async {
            let reader = reader(vec![copy("storage-1", Node::Refuses).await], 400 * RETRY_PAUSE);
            let error = reader.pages(fork(9).page(0), 1).await.expect_err("it refuses");
            assert!(error.why.starts_with("storage-1"), "{error}");
        });
    }

    #[test]
    fn a_short_answer_is_not_the_end_of_the_catalog() {
        on_one_thread(async {
            let forks: Vec<ForkKey> = (1..=3).map(fork).collect();
            let copies = vec![copy("storage-1", Node::HasForks(forks.clone())).await];
            let catalog = reader(copies, Duration::from_secs(20))
                .catalog(Geometry::DEFAULT, 1)
                .await;
            let catalog = catalog.expect("the copy answers");
            for fork in forks {
                assert_eq!(catalog.fork(fork).blocks, Some(10), "{fork}");
            }
        });
    }
}
