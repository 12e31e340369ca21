//! README's tour, typed as it stands: every command works, and says what README shows.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Ports, program};

const README: &str = include_str!("../../../README.md");
/// Where README's cluster is, and where it listens.
const DIRECTORY: &str = "/var/tmp/demo";
const PORT: &str = "--port 5611";
/// Stands for lines that README leaves out.
const LEFT_OUT: &str = "  …";
/// What follows one of these words is another one in each cluster.
const BEFORE_NAMES: [&str; 4] = ["volume", "durable", "(pid", "endpoint:"];

/// A command, and the lines that README shows below it.
struct Step {
    command: &'static str,
    shown: Vec<&'static str>,
}

fn steps() -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for block in README.split("```console\n").skip(1) {
        for line in block.lines().take_while(|line| *line != "```") {
            match (line.strip_prefix("$ "), steps.last_mut()) {
                (Some(command), _) => steps.push(Step {
                    command,
                    shown: Vec::new(),
                }),
                (None, Some(step)) => step.shown.push(line),
                (None, None) => {}
            }
        }
    }
    steps
}

/// Whether a line is the shown one, but for names and sizes.
fn fits(shown: &str, said: &str) -> bool {
    let (shown, said): (Vec<&str>, Vec<&str>) = (shown.split_whitespace().collect(), said.split_whitespace().collect());
    let is_free = |at: usize| {
        let is_name = at
            .checked_sub(1)
            .is_some_and(|before| BEFORE_NAMES.contains(&shown[before]));
        is_name || matches!(shown.get(at + 1), Some(&"MiB" | &"ms,"))
    };
    shown.len() == said.len() && (0..shown.len()).all(|at| shown[at] == said[at] || is_free(at))
}

fn all_fit(shown: &[&str], said: &[&str]) -> bool {
    if let Some(at) = shown.iter().position(|line| *line == LEFT_OUT) {
        let (first, last) = (&shown[..at], &shown[at + 1..]);
        return first.len() + last.len() <= said.len()
            && all_fit(first, &said[..first.len()])
            && all_fit(last, &said[said.len() - last.len()..]);
    }
    shown.len() == said.len() && shown.iter().zip(said).all(|(shown, said)| fits(shown, said))
}

#[test]
fn the_tour_works_as_it_stands() -> Result<()> {
    // Stopped and deleted with everything in it, wherever the tour ends.
    let cluster = Cluster::prepare("tour", &[])?;
    let ports = Ports::take();
    let directory = cluster.directory().to_str().context("a plain name")?;
    let listen = format!("--port {} --ports {}", cluster.port(), ports.of_daemons());
    let folder = program().parent().context("a program is in a folder")?.to_owned();
    let path = format!("{}:{}", folder.display(), std::env::var("PATH")?);
    let steps = steps();
    ensure!(steps.len() > 8, "README has no tour");
    for Step { command, shown } in steps {
        let typed = command.replace(DIRECTORY, directory).replace(PORT, &listen);
        let output = Command::new("bash").args(["-c", &typed]).env("PATH", &path).output()?;
        let said = String::from_utf8_lossy(&output.stdout).replace(directory, DIRECTORY);
        let said: Vec<&str> = said.lines().collect();
        ensure!(
            output.status.success() && all_fit(&shown, &said),
            "{typed}\nREADME shows {shown:#?}\nit says {said:#?}\n{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    Ok(())
}
