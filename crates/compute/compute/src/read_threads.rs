//! The threads that serve a server's page reads, so that reads neither delay the WAL nor share one CPU.
//!
//! Each thread has its own connections to the storage nodes, and a server's connection stays on one thread. A read therefore passes
//! through no other thread.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use tokio::task::LocalSet;

use crate::pages::{PageSource, ReadState};
use crate::read_links::ReadLinks;
use crate::remote::Remote;
use crate::scans::Relay;
use crate::task::Task;

/// A further thread is started when each has this many connections.
const CONNECTIONS_PER_THREAD: usize = 4;

/// The threads of one server. They end when this is dropped.
pub struct ReadThreads {
    first_state: Arc<ReadState>,
    /// Each with a token, of which its connections hold clones.
    threads: Vec<(Remote<ReadThread>, Arc<()>)>,
}

/// What one thread owns.
pub struct ReadThread {
    links: Rc<RefCell<ReadLinks>>,
    /// With the task that keeps its segments current.
    source: RefCell<Option<(Rc<PageSource>, Task)>>,
    pub(crate) relay: Rc<Relay>,
}

impl ReadThreads {
    /// Starts the first thread, which connects to the segments of `source` while the server starts.
    pub fn start(source: &PageSource) -> io::Result<ReadThreads> {
        let mut threads = ReadThreads {
            first_state: source.state().clone(),
            threads: Vec::new(),
        };
        threads.add().map(|()| threads)
    }

    fn add(&mut self) -> io::Result<()> {
        let ((remote, jobs), state) = (Remote::channel(), self.first_state.clone());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        // If the thread cannot be started, its runtime must not be dropped within the caller's.
        let runtime = std::mem::ManuallyDrop::new(runtime);
        std::thread::Builder::new().name("reads".to_owned()).spawn(move || {
            let runtime = std::mem::ManuallyDrop::into_inner(runtime);
            LocalSet::new().block_on(&runtime, async { jobs.run(ReadThread::new(&state)).await });
            // A name may still be being resolved.
            runtime.shutdown_background();
        })?;
        self.threads.push((remote, Arc::default()));
        Ok(())
    }

    /// Serves a connection on the thread that has the fewest.
    pub fn serve(&mut self, work: impl AsyncFnOnce(Rc<ReadThread>) + Send + 'static) -> io::Result<()> {
        let connections_count = |(_, token): &&(_, Arc<()>)| Arc::strong_count(token) - 1;
        let is_loaded = |thread| CONNECTIONS_PER_THREAD <= connections_count(&thread);
        if self.threads.iter().all(is_loaded)
            && self.threads.len() < self.first_state.settings.threads_max
            && std::thread::available_parallelism().is_ok_and(|cpus| self.threads.len() < cpus.get())
            && let Err(error) = self.add()
        {
            tracing::warn!(%error, "reads.thread: the existing threads take the connection");
        }
        let (remote, token) = self
            .threads
            .iter()
            .min_by_key(connections_count)
            .expect("the first thread exists");
        let token = token.clone();
        remote.spawn(async move |thread| {
            work(thread).await;
            drop(token);
        })
    }

    /// The first thread. It serves all parallel scans, which share one budget of memory.
    pub(crate) fn first(&self) -> &Remote<ReadThread> {
        &self.threads[0].0
    }
}

impl ReadThread {
    pub(crate) fn new(state: &Arc<ReadState>) -> Rc<ReadThread> {
        let thread = ReadThread {
            links: Rc::new(RefCell::new(ReadLinks::new(&state.settings.caller))),
            source: RefCell::default(),
            relay: Relay::new(),
        };
        thread.source(state);
        Rc::new(thread)
    }

    /// This thread's source for `state`, which changes when a reader is promoted.
    pub fn source(&self, state: &Arc<ReadState>) -> Rc<PageSource> {
        let mut current = self.source.borrow_mut();
        current.take_if(|(source, _)| !Arc::ptr_eq(source.state(), state));
        let (source, _) = current.get_or_insert_with(|| {
            let links = self.links.clone();
            PageSource::following(state, move |all| {
                let mut links = links.borrow_mut();
                let copies = Vec::from_iter(all.into_iter().map(|facts| links.copy_of(facts)));
                links.keep(&copies);
                copies
            })
        });
        source.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::time::Duration;

    use tokio::sync::mpsc::unbounded_channel;
    use units::{Lsn, RelationKey};

    use super::*;
    use crate::fake_node::{Node, copy, on_one_thread, source};

    #[test]
    fn further_threads_read_from_the_segments_that_the_main_thread_names_later() {
        on_one_thread(async {
            let (source, _durable) = source(&[], Duration::from_secs(60));
            let (mut threads, (done, mut ended)) = (ReadThreads::start(&source).unwrap(), unbounded_channel());
            for _ in 0..2 * CONNECTIONS_PER_THREAD {
                let (state, done) = (source.state().clone(), done.clone());
                let work = async move |thread: Rc<ReadThread>| {
                    let read = thread
                        .source(&state)
                        .read(RelationKey::TRANSACTION_STATUS.fork(0).page(0), 1, Lsn::ZERO)
                        .await;
                    done.send(read.map(|_| std::thread::current().id())).unwrap();
                };
                threads.serve(work).unwrap();
            }
            while source.state().is_idle() {
                tokio::task::yield_now().await;
            }
            let (tell, _asked) = unbounded_channel();
            source.set_copies(vec![copy("storage-1", Node::Tells(tell)).await]);
            let mut used = HashSet::new();
            for _ in 0..2 * CONNECTIONS_PER_THREAD {
                used.insert(ended.recv().await.unwrap().unwrap());
            }
            assert_eq!(used.len(), std::thread::available_parallelism().unwrap().get().min(2));
            assert!(source.state().is_idle() && !used.contains(&std::thread::current().id()));
        });
    }
}
