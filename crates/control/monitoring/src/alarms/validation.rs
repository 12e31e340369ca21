//! Checks what users define.

use anyhow::Result;
use control_api::monitoring::{AlarmDefinition, AlarmState, Condition};
use control_api::require;
use metadata_store::Store;

use crate::config::{ALARM_PERIODS_MAX, ALARM_TARGETS_MAX, ALARM_WINDOW_MAX};

/// Both limits are those of CloudWatch.
const NAME_CHARACTERS_MAX: usize = 255;
const TEXT_CHARACTERS_MAX: usize = 1024;

pub(super) fn check_alarm(store: &dyn Store, name: &str, definition: &AlarmDefinition) -> Result<()> {
    check_line("name", name, NAME_CHARACTERS_MAX)?;
    for text in [
        &definition.description,
        &serde_json::to_string(&definition.annotations)?,
    ] {
        require!(
            text.chars().count() <= TEXT_CHARACTERS_MAX,
            InvalidArgument,
            "an alarm's description and its annotations have at most {TEXT_CHARACTERS_MAX} characters each"
        );
    }
    check_condition(&definition.condition)?;
    AlarmState::ALL
        .into_iter()
        .try_for_each(|state| check_destinations(store, definition.targets.of(state)))
}

pub(super) fn check_reason(reason: &str) -> Result<()> {
    check_line("reason", reason, TEXT_CHARACTERS_MAX)
}

pub(super) fn check_destinations(store: &dyn Store, destinations: &[String]) -> Result<()> {
    require!(
        destinations.len() <= ALARM_TARGETS_MAX,
        InvalidArgument,
        "an alarm has at most {ALARM_TARGETS_MAX} destinations"
    );
    destinations
        .iter()
        .try_for_each(|destination| notifications::check_destination(store, destination))
}

/// Such a text appears in the event log and on terminals.
fn check_line(what: &str, text: &str, characters_max: usize) -> Result<()> {
    require!(
        (1..=characters_max).contains(&text.chars().count()) && !text.contains(char::is_control),
        InvalidArgument,
        "an alarm's {what} has 1 to {characters_max} characters, and no control characters"
    );
    Ok(())
}

fn check_condition(condition: &Condition) -> Result<()> {
    let (seconds, periods) = (condition.query.period_seconds, condition.periods);
    require!(
        condition.threshold.is_finite(),
        InvalidArgument,
        "the threshold must be a finite number"
    );
    require!(
        matches!(seconds, 10 | 20 | 30) || (seconds != 0 && seconds.is_multiple_of(60)),
        InvalidArgument,
        "an alarm's period is 10, 20 or 30 seconds, or a number of minutes"
    );
    require!(
        (1..=ALARM_PERIODS_MAX).contains(&periods),
        InvalidArgument,
        "an alarm evaluates 1 to {ALARM_PERIODS_MAX} periods"
    );
    require!(
        (1..=periods).contains(&condition.required_periods()),
        InvalidArgument,
        "the number of breaching periods must be between 1 and {periods}, the number of evaluated periods"
    );
    require!(
        u64::from(seconds) * u64::from(periods) <= ALARM_WINDOW_MAX.as_secs(),
        InvalidArgument,
        "an alarm's periods last at most {} hours together",
        ALARM_WINDOW_MAX.as_secs() / 3600
    );
    Ok(())
}
