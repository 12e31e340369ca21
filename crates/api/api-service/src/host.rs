//! The directory that the API process serves, as its handlers and background threads see it.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::layout::Layout;
use control_api::{Call, Notice, Observer, Operation, Plan, Request, Service};
use serde_json::Value;

use crate::coordinator::Coordinator;

/// The account and the region that appear in ARNs.
#[derive(Clone, Debug)]
pub struct Account {
    /// Twelve digits.
    pub id: String,
    /// Such as `us-east-1`.
    pub region: String,
    /// The setting `api-region`, which may differ from the region of a request.
    pub home_region: String,
}

/// The typed operations and the shared state of the API process.
pub struct Host {
    /// The host's directory.
    pub home: Layout,
    /// The account.
    pub account: Account,
    operations: Arc<dyn Service + Send + Sync>,
    states: Arc<Mutex<HashMap<TypeId, Arc<dyn Any + Send + Sync>>>>,
}

impl Account {
    /// The ARN of a resource, such as `cluster:shop` of `rds`.
    pub fn arn(&self, service: &str, resource: &str) -> String {
        format!("arn:aws:{service}:{}:{}:{resource}", self.region, self.id)
    }

    /// The resource part of an ARN of this account and service. All regions have the same resources.
    pub fn resource<'a>(&self, service: &str, arn: &'a str) -> Option<&'a str> {
        let (_region, rest) = arn.strip_prefix(&format!("arn:aws:{service}:"))?.split_once(':')?;
        rest.strip_prefix(&self.id)?.strip_prefix(':')
    }

    /// The same account, as a caller in this region sees it.
    #[must_use]
    pub fn in_region(&self, region: &str) -> Account {
        Account {
            region: region.to_owned(),
            ..self.clone()
        }
    }

    /// Whether a request means the availability zone `a`, `b` or `c` by this name.
    pub fn is_zone(&self, name: &str, zone: &str) -> bool {
        name.strip_suffix(zone)
            .is_some_and(|region| region == self.region || region == self.home_region)
    }

    /// The API's name for the availability zone `a`, `b` or `c`.
    pub fn zone(&self, zone: &str) -> String {
        format!("{}{zone}", self.region)
    }
}

impl Host {
    /// A host whose requests go to `operations`.
    pub fn new(home: Layout, account: Account, operations: Box<dyn Service + Send + Sync>) -> Arc<Host> {
        Arc::new(Host {
            home,
            account,
            operations: operations.into(),
            states: Arc::default(),
        })
    }

    /// The same host, whose results name this region.
    pub fn in_region(&self, region: &str) -> Arc<Host> {
        Arc::new(Host {
            home: self.home.clone(),
            account: self.account.in_region(region),
            operations: Arc::clone(&self.operations),
            states: Arc::clone(&self.states),
        })
    }

    /// Runs an operation on a cluster, or on the directory.
    pub fn run<O: Operation<Area: Into<Request>>>(&self, cluster: Option<&str>, operation: O) -> Result<O::Output> {
        Ok(serde_json::from_value(self.call(call_of(cluster, operation))?)?)
    }

    /// The same with an idempotency key, for a step that is repeated after a crash.
    pub fn run_once<O: Operation<Area: Into<Request>>>(
        &self,
        key: &str,
        cluster: Option<&str>,
        operation: O,
    ) -> Result<O::Output> {
        let idempotency_key = Some(key.to_owned());
        Ok(serde_json::from_value(self.call(Call {
            idempotency_key,
            ..call_of(cluster, operation)
        })?)?)
    }

    /// Checks a change without making it.
    pub fn plan(&self, cluster: Option<&str>, operation: impl Operation<Area: Into<Request>>) -> Result<Plan> {
        Ok(serde_json::from_value(self.call(Call {
            is_dry_run: true,
            ..call_of(cluster, operation)
        })?)?)
    }

    /// Carries out a call, and logs its warnings.
    pub fn call(&self, call: Call) -> Result<Value> {
        Ok(self.operations.call(call, &Log)?)
    }

    /// The process's one value of this type, which is created on first use.
    pub fn state<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut states = self.states.lock().expect("no constructor has panicked");
        let state = states
            .entry(TypeId::of::<T>())
            .or_insert_with(|| Arc::new(T::default()));
        Arc::clone(state)
            .downcast()
            .expect("a state is stored under its own type")
    }

    /// Whether this host does the background work that only one host should do.
    ///
    /// A former coordinator may still finish a step after its successor has begun, so steps must be repeatable or conditional.
    pub fn is_coordinator(&self) -> bool {
        // Without the control process, the work would open the store's file and delay that process's start.
        self.state::<Coordinator>().is_held()
            && self.home.store().is_ok()
            && UnixStream::connect(self.home.control_socket()).is_ok()
    }

    /// Takes part in the election of the coordinator until the process ends.
    pub fn start_election(self: &Arc<Host>) -> Result<()> {
        self.every("coordinator", Coordinator::RENEWAL, |host| {
            host.state::<Coordinator>().renew(&host.home)
        })
    }

    /// Runs `work` on a thread of its own until the process ends, with this pause between runs. A lasting error is logged once.
    pub fn every(
        self: &Arc<Host>,
        name: &'static str,
        pause: Duration,
        mut work: impl FnMut(&Arc<Host>) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let (host, mut logged) = (Arc::clone(self), None);
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            loop {
                let failure = work(&host).err().map(|error| format!("{error:#}"));
                if let Some(error) = failure.as_ref().filter(|_| failure != logged) {
                    tracing::warn!(task = name, error, "task.failed");
                }
                logged = failure;
                std::thread::sleep(pause);
            }
        });
        thread.map(drop).with_context(|| format!("start the thread {name}"))
    }
}

fn call_of(cluster: Option<&str>, operation: impl Operation<Area: Into<Request>>) -> Call {
    Call {
        cluster: cluster.map(str::to_owned),
        idempotency_key: None,
        is_dry_run: false,
        request: Request::of(operation),
    }
}

struct Log;

impl Observer for Log {
    fn notify(&self, notice: Notice) {
        if let Notice::Warning(warning) = notice {
            tracing::warn!(warning, "operation.warning");
        }
    }
}
