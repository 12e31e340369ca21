//! Runs operations as the global options ask: dry runs, confirmation, and text or JSON.

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use anyhow::Result;
use control_api::{Call, Effect, Notice, Observer, Operation, Plan, Request, Service, require};
use serde::de::DeserializeOwned;

use crate::options::GlobalOptions;
use crate::output;
use crate::progress::Progress;

/// The control plane, and the global options of this command.
pub struct Session {
    pub service: Box<dyn Service>,
    /// The data directory, as an absolute path.
    pub directory: PathBuf,
    pub cluster: Option<String>,
    pub idempotency_key: Option<String>,
    pub is_json: bool,
    pub is_dry_run: bool,
    /// The user has passed `--yes`.
    pub is_confirmed: bool,
}

impl Session {
    pub fn new(service: Box<dyn Service>, directory: PathBuf, options: GlobalOptions) -> Session {
        Session {
            service,
            directory,
            cluster: options.cluster,
            idempotency_key: options.idempotency_key,
            is_json: options.json,
            is_dry_run: options.dry_run,
            is_confirmed: options.yes,
        }
    }

    /// Runs the command's main operation, and prints its result as JSON or with `print`.
    pub fn run<O>(&self, operation: O, print: impl FnOnce(&O::Output)) -> Result<ExitCode>
    where
        O: Operation<Area: Into<Request>>,
    {
        self.run_with_code(operation, print, |_| ExitCode::SUCCESS)
    }

    /// The same, for a command whose exit code depends on its result.
    pub fn run_with_code<O>(
        &self,
        operation: O,
        print: impl FnOnce(&O::Output),
        code: impl FnOnce(&O::Output) -> ExitCode,
    ) -> Result<ExitCode>
    where
        O: Operation<Area: Into<Request>>,
    {
        let request = Request::of(operation);
        let is_change = request.describe().1 != Effect::Query;
        if is_change && self.is_dry_run {
            let plan: Plan = self.call(request, true, &self.printer())?;
            self.show(&plan, print_plan)?;
            return Ok(ExitCode::SUCCESS);
        }
        if is_change && !self.is_confirmed && std::io::stdin().is_terminal() && std::io::stderr().is_terminal() {
            confirm(&self.call(request.clone(), true, &Silent)?)?;
        }
        let result = self.call(request, false, &self.printer())?;
        self.show(&result, print)?;
        Ok(code(&result))
    }

    /// The same, for an operation that can succeed in part: its result is printed, and then `check` decides about the failure.
    pub fn run_and_check<O>(
        &self,
        operation: O,
        print: impl FnOnce(&O::Output),
        check: impl FnOnce(&O::Output) -> Result<(), control_api::Error>,
    ) -> Result<ExitCode>
    where
        O: Operation<Area: Into<Request>>,
    {
        let mut checked = Ok(());
        let code = self.run_with_code(operation, print, |result| {
            checked = check(result);
            ExitCode::SUCCESS
        })?;
        Ok(checked.map(|()| code)?)
    }

    /// Runs a query whose result the command needs for itself.
    pub fn query<O: Operation<Area: Into<Request>>>(&self, query: O) -> Result<O::Output> {
        self.call(Request::of(query), false, &self.printer())
    }

    /// Runs a repeatable change that precedes the main operation. The prompt and the idempotency key belong to that operation.
    pub fn prepare<O: Operation<Area: Into<Request>>>(&self, change: O) -> Result<O::Output> {
        let call = Call {
            idempotency_key: None,
            ..self.envelope(Request::of(change), false)
        };
        Ok(serde_json::from_value(self.service.call(call, &self.printer())?)?)
    }

    /// Refuses `--dry-run` and `--idempotency-key`, for a command whose effects are not those of an operation.
    pub fn refuse_change_options(&self, command: &str) -> Result<()> {
        require!(!self.is_dry_run, InvalidArgument, "`borealis {command}` has no dry run"; "leave out --dry-run");
        self.refuse_idempotency_key(command)
    }

    /// Refuses `--idempotency-key`, for a command that cannot record it.
    pub fn refuse_idempotency_key(&self, command: &str) -> Result<()> {
        require!(self.idempotency_key.is_none(), InvalidArgument, "`borealis {command}` takes no idempotency key";
            "leave out --idempotency-key");
        Ok(())
    }

    /// Prints a value as JSON or with `print`.
    pub fn show<T: serde::Serialize>(&self, value: &T, print: impl FnOnce(&T)) -> Result<()> {
        if self.is_json {
            return output::json(value);
        }
        print(value);
        Ok(())
    }

    fn printer(&self) -> Printer {
        Printer {
            is_json: self.is_json,
            progress: Mutex::new(Progress::new(std::io::stderr().is_terminal())),
        }
    }

    fn call<T: DeserializeOwned>(&self, request: Request, is_dry_run: bool, observer: &dyn Observer) -> Result<T> {
        let call = self.envelope(request, is_dry_run);
        Ok(serde_json::from_value(self.service.call(call, observer)?)?)
    }

    fn envelope(&self, request: Request, is_dry_run: bool) -> Call {
        Call {
            cluster: self.cluster.clone(),
            idempotency_key: self.idempotency_key.clone(),
            is_dry_run,
            request,
        }
    }
}

fn print_plan(plan: &Plan) {
    println!("dry run: this would {}", plan.action);
    plan.consequence
        .iter()
        .for_each(|consequence| println!("{consequence}"));
}

fn confirm(plan: &Plan) -> Result<()> {
    let Some(consequence) = &plan.consequence else {
        return Ok(());
    };
    output::remark(&format!("This will {}.\n{consequence}\nContinue? [y/N] ", plan.action));
    let answer = std::io::stdin().lines().next().transpose()?.unwrap_or_default();
    let is_yes = ["y", "yes"].contains(&answer.trim().to_lowercase().as_str());
    require!(is_yes, Cancelled, "nothing was changed"; "--yes skips this question");
    Ok(())
}

/// Drops the notices of the dry run before a prompt, because the real run repeats them.
struct Silent;

impl Observer for Silent {
    fn notify(&self, _: Notice) {}
}

/// Prints notices. With `--json`, standard output has only the result.
struct Printer {
    is_json: bool,
    progress: Mutex<Progress>,
}

impl Observer for Printer {
    fn notify(&self, notice: Notice) {
        let mut progress = self.progress.lock().unwrap_or_else(PoisonError::into_inner);
        if !matches!(notice, Notice::Progress { .. }) {
            output::remark(progress.clear());
        }
        match notice {
            Notice::Step(text) if self.is_json => eprintln!("{text}"),
            Notice::Step(text) => println!("{text}"),
            Notice::Note(text) => eprintln!("note: {text}"),
            Notice::Warning(text) => eprintln!("warning: {text}"),
            Notice::Progress {
                label,
                done_bytes,
                total_bytes,
            } => output::remark(&progress.advance(Instant::now(), &label, done_bytes, total_bytes)),
        }
    }
}

impl Drop for Printer {
    fn drop(&mut self) {
        output::remark(self.progress.get_mut().unwrap_or_else(PoisonError::into_inner).clear());
    }
}
