//! What a writer tells its readers besides the binlog.

use std::cell::RefCell;
use std::sync::atomic::{AtomicU64, Ordering};

use innodb_messages::{Change, Statement};

use super::commit_pause;
use super::comparison::{self, Message};
use crate::calls;
use crate::instance::instance;

static BEGUN_COUNT: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// Open while this thread's statement is unrepeatable, so that a reader which starts meanwhile is renewed again.
    static UNREPEATABLE: RefCell<Option<NonAtomic>> = const { RefCell::new(None) };
}

/// Marks a statement that changes the data and the binlog in separate steps, until it is dropped.
pub struct NonAtomic(u64);

impl NonAtomic {
    /// One begins. There is none without an instance.
    pub fn begin() -> Option<NonAtomic> {
        let mut order = instance()?.order();
        order.tell(Change::Statement(Statement::Began));
        Some(NonAtomic(BEGUN_COUNT.fetch_add(1, Ordering::Relaxed) + 1))
    }
}

impl Drop for NonAtomic {
    fn drop(&mut self) {
        if let Some(instance) = instance() {
            instance.order().tell(Change::Statement(Statement::Ended(self.0)));
        }
    }
}

/// Sends a message of the comparison to the readers, in order with the binlog.
pub fn send(message: Message) -> Option<()> {
    let _paused = match message {
        Message::Begin(round) => commit_pause::begin()
            .inspect(|_| comparison::open_snapshot(round))
            .map(Some)?,
        Message::Check(..) => None,
    };
    instance()?.order().tell(Change::Comparison {
        message: &message.encode(),
    });
    Some(())
}

/// This thread's statement makes a change that readers must not apply. [`end_unrepeatable`] has to follow.
pub fn renew_readers(why: &str) {
    if let Some(instance) = instance() {
        calls::note(format_args!("the readers are renewed, because {why}"));
        UNREPEATABLE.set(NonAtomic::begin());
        instance.order().tell(Change::Statement(Statement::Unlogged));
    }
}

/// Whether this thread has called [`renew_readers`] since its last [`end_unrepeatable`].
pub fn is_unrepeatable() -> bool {
    UNREPEATABLE.with_borrow(Option::is_some)
}

/// Returns when the readers can learn that this thread's change is complete, if it has made one.
pub fn end_unrepeatable() {
    if UNREPEATABLE.take().is_some()
        && let Some(instance) = instance()
    {
        instance.sync();
    }
}
