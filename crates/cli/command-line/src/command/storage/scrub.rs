//! The help and the output of `borealis storage scrub`.

use control_api::storage::{ScrubOutcome, ScrubReport};

pub(super) const HELP: &str = "\
Each node also scrubs its files automatically once a day. A corrupt segment is excluded from the quorum, and serves no pages
until it is repaired from its peers. Damage that cannot be repaired, such as log that was lost while the node was stopped, needs
`borealis storage replace`. With --wait, the exit code is 0 only if all segments are intact in the end.

Examples:
  borealis storage scrub --all --wait
  borealis storage scrub storage-3";

pub(super) fn print(report: &ScrubReport) {
    for node in &report.nodes {
        if let Some(outcome) = &node.outcome {
            println!("{}: {}", node.name, describe(outcome));
        }
    }
    if report.nodes.iter().any(|node| node.outcome.is_none()) {
        println!("`borealis status` shows the progress and the result");
    }
}

fn describe(outcome: &ScrubOutcome) -> String {
    let files = |count: u64| match count {
        1 => "1 file".to_owned(),
        _ => format!("{count} files"),
    };
    let found = match (outcome.files_damaged, outcome.files_repaired) {
        (0, 0) => "nothing is damaged".to_owned(),
        (0, repaired) => format!("nothing more is damaged, {} repaired", files(repaired)),
        (damaged, repaired) if repaired < damaged => format!("{} damaged, {repaired} repaired", files(damaged)),
        (damaged, _) => format!("{} damaged, all repaired", files(damaged)),
    };
    let remaining = match (outcome.segments_excluded, outcome.is_repairing) {
        (0, _) => "",
        (_, false) => "; excluded from the quorum until `borealis storage replace`",
        (_, true) => "; the repair is still running",
    };
    let failure = outcome.failure.as_ref();
    let unread = failure.map_or(String::new(), |failure| format!("; the scrub is incomplete: {failure}"));
    let read = outcome.bytes_checked.div_ceil(1 << 20);
    format!("{read} MiB read, {found}{remaining}{unread}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outcome_is_described_in_one_line() {
        let line = |files_damaged, files_repaired, failure: Option<&str>| {
            describe(&ScrubOutcome {
                bytes_checked: 5 << 20,
                files_damaged,
                files_repaired,
                failure: failure.map(str::to_owned),
                ..ScrubOutcome::default()
            })
        };
        assert_eq!(line(0, 0, None), "5 MiB read, nothing is damaged");
        assert_eq!(line(2, 2, None), "5 MiB read, 2 files damaged, all repaired");
        assert_eq!(line(2, 1, None), "5 MiB read, 2 files damaged, 1 repaired");
        assert_eq!(
            line(0, 0, Some("layers/1: no answer")),
            "5 MiB read, nothing is damaged; the scrub is incomplete: layers/1: no answer"
        );
    }
}
