//! The answers that one read waits for.

use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;

use super::read_copy::ReadCopy;

/// Copies that were asked and have not answered.
pub(crate) struct Asked<F> {
    waiting: Vec<(Rc<ReadCopy>, Pin<Box<F>>)>,
}

impl<F> Default for Asked<F> {
    fn default() -> Asked<F> {
        Asked { waiting: Vec::new() }
    }
}

impl<F: Future> Asked<F> {
    pub(crate) fn add(&mut self, copy: Rc<ReadCopy>, answer: F) {
        self.waiting.push((copy, Box::pin(answer)));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn nodes(&self) -> Vec<&str> {
        self.copies().map(|copy| copy.node.as_str()).collect()
    }

    pub(crate) fn copies(&self) -> impl Iterator<Item = &ReadCopy> {
        self.waiting.iter().map(|(copy, _)| &**copy)
    }

    /// The next answer of any of them; never, if there are none. Cancel-safe.
    pub(crate) async fn answer(&mut self) -> (Rc<ReadCopy>, F::Output) {
        poll_fn(|context| {
            let polled = self.waiting.iter_mut().enumerate();
            let ready = polled
                .filter_map(|(at, (_, answer))| match answer.as_mut().poll(context) {
                    Poll::Ready(answer) => Some((at, answer)),
                    Poll::Pending => None,
                })
                .next();
            match ready {
                Some((at, answer)) => Poll::Ready((self.waiting.swap_remove(at).0, answer)),
                None => Poll::Pending,
            }
        })
        .await
    }
}
