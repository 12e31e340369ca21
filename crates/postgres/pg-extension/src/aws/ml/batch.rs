//! The calls of the rows that one node has read ahead.

use std::collections::HashMap;
use std::rc::Rc;
use std::time::Instant;

use super::call::{self, Answer, Call};

#[derive(Default)]
pub struct Batch {
    /// The rows that the node has read for this batch.
    pub rows_count: usize,
    /// A call has no answer while it is in `unsent`.
    calls: HashMap<Rc<Call>, Option<Answer>>,
    /// In the order of their rows.
    unsent: Vec<Rc<Call>>,
    /// The previous batch, while this one is read. A call that all rows make is thus sent once.
    previous: HashMap<Rc<Call>, Option<Answer>>,
    requests_count: u64,
    sizes: Spread,
    times_ms: Spread,
}

#[derive(Default)]
struct Spread {
    sum: f64,
    min: Option<f64>,
    max: f64,
}

impl Batch {
    /// Begins the next batch.
    pub fn open(&mut self) {
        self.previous = std::mem::take(&mut self.calls);
        self.unsent = Vec::new();
        self.rows_count = 0;
    }

    /// Adds a call, with its answer if that is known.
    pub fn announce(&mut self, call: Call, answer: Option<Answer>) {
        if !self.calls.contains_key(&call) {
            let call = Rc::new(call);
            self.unsent.extend(answer.is_none().then(|| Rc::clone(&call)));
            self.calls.insert(call, answer);
        }
    }

    /// Ends the reading of rows.
    pub fn close(&mut self) {
        self.previous = HashMap::new();
    }

    pub fn known_answer(&self, call: &Call) -> Option<Answer> {
        self.calls.get(call).or_else(|| self.previous.get(call))?.clone()
    }

    /// If the call is unsent, sends it together with those that follow it.
    pub fn send(&mut self, call: &Call) -> Option<Answer> {
        let (announced, _) = self.calls.get_key_value(call)?;
        let first = self.unsent.iter().position(|other| Rc::ptr_eq(other, announced))?;
        let sharing = self.unsent.extract_if(first.., |other| call.can_share_request(other));
        let calls = Vec::from_iter(sharing.take(call.rows_max));
        let start = Instant::now();
        let answers = call::send(&calls);
        self.requests_count += 1;
        self.sizes.add(calls.len() as f64);
        self.times_ms.add(start.elapsed().as_secs_f64() * 1e3);
        self.calls.extend(calls.into_iter().zip(answers.into_iter().map(Some)));
        self.known_answer(call)
    }

    /// All requests so far, in the words of Aurora's `EXPLAIN ANALYZE`.
    pub fn summary(&self, with_times: bool) -> String {
        let mut summary = format!("num batches={}", self.requests_count);
        let times = with_times.then_some(("call time", &self.times_ms));
        for (name, Spread { sum, min, max }) in [("size", &self.sizes)].into_iter().chain(times) {
            if let Some(min) = min {
                let mean = sum / self.requests_count as f64;
                summary += &format!(" avg/min/max batch {name}={mean:.3}/{min:.3}/{max:.3}");
            }
        }
        summary
    }
}

impl Spread {
    fn add(&mut self, value: f64) {
        self.sum += value;
        self.min = Some(value.min(self.min.unwrap_or(value)));
        self.max = value.max(self.max);
    }
}
