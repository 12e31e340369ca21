//! `borealis alarm`: lists, sets, mutes, tests and removes alarms.

use std::process::ExitCode;

use anyhow::Result;
use clap::{ArgGroup, Args, Subcommand};
use control_api::monitoring::{
    Alarm, AlarmDefinition, AlarmState, AlarmTargets, Comparison, Condition, EnableAlarmActions, ListAlarms, Metric,
    MissingData, RemoveAlarms, SetAlarm, SetAlarmState, SetDefaultAlarmTargets,
};
use control_api::time::shown;
use control_api::{error, word};

use super::metrics::{self, SampleArguments};
use super::values;
use crate::output::table;
use crate::session::Session;

/// The help of `alarm`.
pub const HELP: &str = "\
Every cluster has default alarms. A change of state is an event, and is sent to the alarm's URLs as JSON in a POST request.

Examples:
  borealis alarm notify https://hooks.example.com/borealis
  borealis alarm test main/writer-unavailable
  borealis alarm set busy DatabaseConnections --above 80 --periods 5 --notify https://hooks.example.com/busy
  borealis alarm mute main/cpu-high";

/// The subcommands of `borealis alarm`.
#[derive(Subcommand)]
pub enum AlarmCommand {
    /// List the alarms and their states. This is the default.
    List,
    /// Show an alarm, with its destinations and its latest changes of state.
    Describe {
        /// Its name.
        name: String,
    },
    /// Create an alarm, or replace an alarm's definition.
    Set(Box<SetArguments>),
    /// Set the destinations of the default alarms of all clusters.
    Notify {
        /// URLs or SNS topic ARNs, or none.
        #[arg(value_name = "URL", required = true)]
        destinations: Vec<String>,
    },
    /// Fire an alarm until its next evaluation, to test its notifications.
    Test {
        /// Its name.
        name: String,
    },
    /// Stop the notifications of alarms.
    Mute(Names),
    /// Resume the notifications of alarms.
    Unmute(Names),
    /// Remove alarms. A default alarm returns to its default definition.
    Remove(Names),
}

#[derive(Args)]
pub struct Names {
    /// The alarms.
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
}

#[derive(Args)]
#[command(group(ArgGroup::new("threshold").required(true)))]
pub struct SetArguments {
    /// Its name, which is unique among all clusters.
    name: String,
    /// One of the metrics that `borealis metrics --help` lists.
    metric: Metric,
    /// A period breaches if its value is above this one, in the metric's unit.
    #[arg(long, value_name = "VALUE", group = "threshold", value_parser = threshold)]
    above: Option<f64>,
    /// A period breaches if its value is below this one, such as 0.5 or 2GB.
    #[arg(long, value_name = "VALUE", group = "threshold", value_parser = threshold)]
    below: Option<f64>,
    #[command(flatten)]
    samples: SampleArguments,
    /// The length of a period: 10s, 20s, 30s or a number of minutes.
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = metrics::period)]
    period: u32,
    /// How many of the latest periods are evaluated.
    #[arg(long, value_name = "COUNT", default_value_t = 3)]
    periods: u32,
    /// How many of them must breach [default: all]
    #[arg(long, value_name = "COUNT")]
    breaching: Option<u32>,
    /// For a period without samples: missing, ignore, breaching or not-breaching.
    #[arg(long, value_name = "RULE", default_value = "missing", value_parser = metrics::choice::<MissingData>)]
    missing: MissingData,
    /// Notify this URL or SNS topic when the alarm fires or clears. It can be repeated.
    #[arg(long, value_name = "URL")]
    notify: Vec<String>,
    /// What the alarm means, for its notifications.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
}

/// Runs the command.
pub fn run(session: &Session, command: Option<AlarmCommand>) -> Result<ExitCode> {
    let enable = |names, is_enabled| session.run(EnableAlarmActions { names, is_enabled }, |alarms| print_list(alarms));
    match command.unwrap_or(AlarmCommand::List) {
        AlarmCommand::List => session.run(ListAlarms, |alarms| print_list(alarms)),
        AlarmCommand::Describe { name } => {
            let found = session.query(ListAlarms)?.into_iter().find(|alarm| alarm.name == name);
            let missing = error!(NotFound, "there is no alarm {name:?}"; "`borealis alarm list` shows the alarms");
            session
                .show(&found.ok_or(missing)?, print_alarm)
                .map(|()| ExitCode::SUCCESS)
        }
        AlarmCommand::Set(arguments) => session.run(arguments.into_request(), print_alarm),
        AlarmCommand::Notify { destinations } => {
            let destinations = values::list(destinations);
            session.run(SetDefaultAlarmTargets { destinations }, |set| {
                println!("destinations of the default alarms: {}", listed(set))
            })
        }
        AlarmCommand::Test { name } => session.run(
            SetAlarmState {
                name,
                state: AlarmState::Alarm,
                reason: "This is a test.".to_owned(),
            },
            print_alarm,
        ),
        AlarmCommand::Mute(Names { names }) => enable(names, false),
        AlarmCommand::Unmute(Names { names }) => enable(names, true),
        AlarmCommand::Remove(Names { names }) => session.run(RemoveAlarms { names }, |alarms| {
            for alarm in alarms {
                let outcome = if alarm.is_default {
                    "has its default definition again"
                } else {
                    "is removed"
                };
                println!("alarm {} {outcome}", alarm.name);
            }
        }),
    }
}

impl SetArguments {
    fn into_request(self) -> SetAlarm {
        let definition = AlarmDefinition {
            description: self.description.unwrap_or_default(),
            condition: Condition {
                query: self.samples.query(self.metric, self.period),
                comparison: self.above.map_or(Comparison::Below, |_| Comparison::Above),
                threshold: self.above.or(self.below).expect("the group is required"),
                periods: self.periods,
                breaching_periods: self.breaching,
                missing_data: self.missing,
            },
            targets: AlarmTargets::on_alarm_and_ok(&self.notify),
            is_muted: false,
            annotations: Default::default(),
        };
        SetAlarm {
            name: self.name,
            definition,
            tags: Default::default(),
        }
    }
}

fn threshold(text: &str) -> Result<f64, String> {
    let size = |_| values::size(text).map(|bytes| bytes as f64);
    text.parse()
        .or_else(size)
        .map_err(|_| "expected a number, or a size such as 2GB".to_owned())
}

fn print_list(alarms: &[Alarm]) {
    let row = |alarm: &Alarm| {
        [
            alarm.name.clone(),
            word(&alarm.cluster),
            state(alarm),
            alarm.definition.condition.to_string(),
        ]
    };
    print!(
        "{}",
        table(["alarm", "cluster", "state", "condition"], alarms.iter().map(row))
    );
}

fn print_alarm(alarm: &Alarm) {
    let AlarmDefinition {
        description,
        condition,
        targets,
        ..
    } = &alarm.definition;
    println!(
        "alarm        {}\ncluster      {}\nstate        {}",
        alarm.name,
        word(&alarm.cluster),
        state(alarm)
    );
    println!("condition    {condition}\nnotifies     {}", listed(&targets.alarm));
    if !description.is_empty() {
        println!("description  {}", description.replace(char::is_control, " "));
    }
    for transition in &alarm.history {
        println!(
            "{}  {}: {}",
            shown(transition.time.0),
            word(&transition.to),
            transition.reason
        );
    }
}

fn state(alarm: &Alarm) -> String {
    word(&alarm.state) + if alarm.definition.is_muted { " (muted)" } else { "" }
}

fn listed(destinations: &[String]) -> String {
    if destinations.is_empty() {
        "none".to_owned()
    } else {
        destinations.join(", ")
    }
}
