//! The queue and the threads for the scans of parallel queries.
//!
//! Invariants:
//! - Neither a connection nor a read waits for a scan. A request that finds no room is refused.
//! - While a request is queued, a thread is running. A node that gets no scans has no thread and no context.

mod budget;
mod contexts;
mod evaluation;

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::Duration;

use engine::Scanner;
use wire_format::frame::encode_response;
use wire_format::{Refusal, Request, Response};

use crate::config::{SCAN_QUEUE_MAX, StorageConfig};
use crate::metrics::{SCAN_SENT_BYTES, count_scan};
use crate::node::Node;
use crate::reads::Failure;
use crate::work::{ReadWork, ReplyTo};
use budget::Budget;
use contexts::{Contexts, Parts};

/// A thread ends after this long without a request.
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);

/// The scans of one node.
pub(crate) struct Scans {
    /// An idle thread must not keep the files of a stopped node open.
    node: Weak<Node>,
    scanners: Vec<Arc<dyn Scanner>>,
    threads_max: usize,
    /// For answers that their connection has not taken yet.
    answers: Budget,
    state: Mutex<State>,
    queued: Condvar,
}

struct State {
    queue: VecDeque<(ReadWork, Parts)>,
    contexts: Contexts,
    threads_count: usize,
    /// The threads that are waiting for a request.
    idle_count: usize,
}

impl Scans {
    pub(crate) fn new(config: &StorageConfig, node: &Arc<Node>, scanners: Vec<Arc<dyn Scanner>>) -> Arc<Scans> {
        Arc::new(Scans {
            node: Arc::downgrade(node),
            scanners,
            threads_max: config.scan_threads_max(thread::available_parallelism().map_or(1, usize::from)),
            answers: Budget::new(config.scan_answer_bytes()),
            state: Mutex::new(State {
                queue: VecDeque::new(),
                contexts: Contexts::new(config.scan_context_bytes()),
                threads_count: 0,
                idle_count: 0,
            }),
            queued: Condvar::new(),
        })
    }

    /// Queues a [`Request::ScanPages`], or refuses it.
    pub(crate) fn submit(self: &Arc<Scans>, work: ReadWork) {
        let reply = work.reply.clone();
        if let Err(refusal) = self.enqueue(work) {
            self.send(&reply, &Response::Refused(refusal));
        }
    }

    /// Drops the requests and the contexts of a connection that has ended.
    pub(crate) fn forget_connection(&self, connection: u64) {
        let mut state = self.state();
        state.queue.retain(|(work, _)| work.reply.connection != connection);
        state.contexts.forget_connection(connection);
    }

    pub(crate) fn queued_count(&self) -> usize {
        self.state().queue.len()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn enqueue(self: &Arc<Scans>, mut work: ReadWork) -> Result<(), Refusal> {
        let Request::ScanPages { context, .. } = &mut work.request else {
            unreachable!("only scans are submitted");
        };
        let mut state = self.state();
        let parts = state.contexts.resolve(work.reply.connection, context)?;
        context.parts = Vec::new();
        if SCAN_QUEUE_MAX <= state.queue.len() {
            return Err(Refusal::ScanBusy);
        }
        if state.idle_count <= state.queue.len() && state.threads_count < self.threads_max {
            let scans = self.clone();
            if let Err(error) = thread::Builder::new()
                .name("scan".to_owned())
                .spawn(move || scans.serve())
            {
                tracing::warn!(%error, "scan.refuse: no thread could be started");
                return Err(Refusal::ScanBusy);
            }
            state.threads_count += 1;
        }
        state.queue.push_back((work, parts));
        drop(state);
        self.queued.notify_one();
        Ok(())
    }

    fn serve(&self) {
        while let Some((work, parts)) = self.next()
            && let Some(node) = self.node.upgrade()
        {
            let response = evaluation::run(&node, &self.scanners, &work, parts.as_slice());
            // The caller's next request may need the context's memory.
            drop(parts);
            self.send(&work.reply, &response.unwrap_or_else(Failure::into_response));
        }
    }

    /// Waits for the oldest request. After `None`, the calling thread must end.
    fn next(&self) -> Option<(ReadWork, Parts)> {
        let mut state = self.state();
        state.idle_count += 1;
        let waited = self
            .queued
            .wait_timeout_while(state, IDLE_TIME_MAX, |state| state.queue.is_empty());
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.idle_count -= 1;
        if state.queue.is_empty() {
            state.threads_count -= 1;
            if state.threads_count == 0 {
                state.contexts.clear();
            }
        }
        state.queue.pop_front()
    }

    fn send(&self, reply: &ReplyTo, response: &Response) {
        let [mut head, attachment] = encode_response(reply.number, response);
        if let Response::Scanned { answer, .. } = response {
            let Some(charged) = self.answers.charge(&head) else {
                return self.send(reply, &Response::Refused(Refusal::ScanBusy));
            };
            head = charged;
            SCAN_SENT_BYTES.add(answer.len() as u64);
        }
        count_scan(response);
        reply.answers.write([head, attachment]);
    }
}
