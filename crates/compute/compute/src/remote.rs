//! Work for a value that belongs to another thread.

use std::io;
use std::pin::Pin;
use std::rc::Rc;

use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

type Job<T> = Box<dyn FnOnce(Rc<T>) -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// Passes work to the thread that owns a `T`. Each connection has at most one job waiting, which bounds the queue.
pub struct Remote<T>(mpsc::UnboundedSender<Job<T>>);

/// The owner's end of a [`Remote`].
pub struct Jobs<T>(mpsc::UnboundedReceiver<Job<T>>);

impl<T> Clone for Remote<T> {
    fn clone(&self) -> Remote<T> {
        Remote(self.0.clone())
    }
}

fn stopped() -> io::Error {
    io::Error::other("the server's instance is stopping")
}

impl<T: 'static> Remote<T> {
    /// Both ends.
    pub fn channel() -> (Remote<T>, Jobs<T>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (Remote(sender), Jobs(receiver))
    }

    /// Starts `work` as a task of the owner's thread.
    pub fn spawn(&self, work: impl AsyncFnOnce(Rc<T>) + Send + 'static) -> io::Result<()> {
        let job: Job<T> = Box::new(|owned| Box::pin(work(owned)));
        self.0.send(job).map_err(|_| stopped())
    }

    /// The same, and waits for its result.
    pub async fn call<R: Send + 'static>(&self, work: impl AsyncFnOnce(Rc<T>) -> R + Send + 'static) -> io::Result<R> {
        let (sender, result) = oneshot::channel();
        self.spawn(async move |owned| drop(sender.send(work(owned).await)))?;
        result.await.map_err(|_| stopped())
    }
}

impl<T> Jobs<T> {
    /// Runs the jobs side by side. Those that still run are cancelled when the last [`Remote`] or this future is dropped.
    pub async fn run(mut self, owned: Rc<T>) {
        let mut running = JoinSet::new();
        while let Some(job) = self.0.recv().await {
            while running.try_join_next().is_some() {}
            running.spawn_local(job(owned.clone()));
        }
    }
}
