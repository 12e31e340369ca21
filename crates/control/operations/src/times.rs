//! Times in the messages of operations.

pub(crate) use control_api::time::{age, of_micros, shown, shown_from};
use timeline::Doubt;

use crate::context::Context;

/// Reports which occurrence is used of a time that the writer's clock may have shown twice.
pub(crate) fn warn_of_doubt(context: &Context<'_>, Doubt { is_jump, other }: Doubt) {
    let (used, unused) = if is_jump {
        ("first", "second")
    } else {
        ("second", "first")
    };
    context.warn(format!(
        "the writer's clock was set back, and then jumped over that time or passed it again while nothing was written: \
         the {used} passage counts; for the {unused} one, give {other} in the place of the time"
    ));
}
