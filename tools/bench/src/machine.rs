//! What the numbers were measured on.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The machine is at rest if its CPUs work for less than this share of so long.
const BUSY_SHARE_MAX: f64 = 0.25;
const REST_LOOK: Duration = Duration::from_secs(3);
/// A benchmark that needs the whole machine refuses it if others use more than this share, in so many looks in a row.
const FOREIGN_SHARE_MAX: f64 = 0.1;
const IDLE_LOOKS_COUNT: usize = 20;
const REST_LIMIT: Duration = Duration::from_secs(600);

/// The machine as it was before the run.
pub struct Machine {
    /// Day and time, in UTC.
    pub date: String,
    /// Which commit of this project; `-dirty` if the sources differ from it.
    pub commit: String,
    /// CPUs, memory, kernel.
    pub hardware: String,
    /// File system of the temporary directory, where every system keeps its data.
    pub file_system: String,
    /// Load over the last minute, before anything was started: what others took from the run.
    pub load_before: String,
}

fn output(program: &str, arguments: &[&str]) -> Result<String> {
    let output = Command::new(program)
        .args(arguments)
        .output()
        .with_context(|| format!("start {program}"))?;
    ensure!(output.status.success(), "{program} {arguments:?} failed");
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn value(path: &str, label: &str) -> Result<String> {
    let text = std::fs::read_to_string(path).with_context(|| format!("read {path}"))?;
    let line = text.lines().find(|line| line.starts_with(label));
    let value = line
        .and_then(|line| line.split_once(':'))
        .map(|(_, value)| value.trim());
    value
        .map(str::to_owned)
        .with_context(|| format!("{path} names no {label}"))
}

/// The load average over the last minute.
pub fn load() -> Result<String> {
    let text = std::fs::read_to_string("/proc/loadavg").context("read /proc/loadavg")?;
    Ok(text.split(' ').next().unwrap_or_default().to_owned())
}

/// What all CPUs have done since the machine started, in the kernel's ticks.
pub struct CpuTimes {
    busy: f64,
    /// A virtual machine had work, and its host ran others.
    stolen: f64,
    all: f64,
}

impl CpuTimes {
    /// Up to now.
    pub fn read() -> Result<CpuTimes> {
        CpuTimes::sum(|label| label == "cpu")
    }

    /// The same for some of the CPUs.
    pub fn of(cpus: &[usize]) -> Result<CpuTimes> {
        CpuTimes::sum(|label| cpus.iter().any(|cpu| label == format!("cpu{cpu}")))
    }

    fn sum(is_chosen: impl Fn(&str) -> bool) -> Result<CpuTimes> {
        let text = std::fs::read_to_string("/proc/stat").context("read /proc/stat")?;
        let (lines, mut ticks) = (text.lines().filter_map(|line| line.split_once(' ')), [0.0; 8]);
        for (_, counts) in lines.filter(|(label, _)| is_chosen(label)) {
            for (sum, count) in ticks.iter_mut().zip(counts.split_whitespace()) {
                *sum += count.parse::<f64>()?;
            }
        }
        let [user, nice, system, idle, waiting, interrupts, soft_interrupts, stolen] = ticks;
        let busy = user + nice + system + interrupts + soft_interrupts;
        let all = busy + idle + waiting + stolen;
        Ok(CpuTimes { busy, stolen, all })
    }

    /// The shares of the time since then in which they worked, and which was stolen.
    pub fn shares_since(&self) -> Result<(f64, f64)> {
        Ok(self.shares_until(&CpuTimes::read()?))
    }

    /// The same up to a later reading of the same CPUs.
    pub fn shares_until(&self, later: &CpuTimes) -> (f64, f64) {
        let all = later.all - self.all;
        ((later.busy - self.busy) / all, (later.stolen - self.stolen) / all)
    }
}

/// Fails unless the machine becomes idle soon. The caller runs nothing meanwhile.
pub fn require_idle() -> Result<()> {
    let mut share = 0.0;
    for _ in 0..IDLE_LOOKS_COUNT {
        let before = CpuTimes::read()?;
        std::thread::sleep(Duration::from_secs(1));
        let (busy, stolen) = before.shares_since()?;
        share = busy + stolen;
        if share < FOREIGN_SHARE_MAX {
            return Ok(());
        }
    }
    bail!(
        "other work uses {:.0}% of the CPUs, which would distort the results",
        100.0 * share
    )
}

/// Lets this process and its children open as many files as they may, and returns that limit, if there is one.
pub fn raise_files_limit() -> Result<Option<u64>> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    )?;
    Ok(maximum)
}

/// Writes a file to `tools/bench/results` under the subcommand's name, unless options have changed its sizes.
pub fn keep(extension: &str, text: &str) -> Result<()> {
    if let [name] = &Vec::from_iter(std::env::args().skip(1))[..] {
        std::fs::create_dir_all("tools/bench/results")?;
        std::fs::write(format!("tools/bench/results/{name}.{extension}"), text)?;
    }
    Ok(())
}

/// Waits until what a load leaves behind is done: merges, autovacuum.
pub fn wait_for_rest() -> Result<()> {
    let began = Instant::now();
    loop {
        let before = CpuTimes::read()?;
        std::thread::sleep(REST_LOOK);
        if before.shares_since()?.0 < BUSY_SHARE_MAX {
            return Ok(());
        }
        ensure!(began.elapsed() < REST_LIMIT, "the machine does not come to rest");
    }
}

impl Machine {
    /// Looks around.
    pub fn observe() -> Result<Machine> {
        let directory = std::env::temp_dir();
        let directory = directory.to_str().context("the temporary directory has a plain name")?;
        let processor = value("/proc/cpuinfo", "model name").unwrap_or_else(|_| "processor of unknown name".to_owned());
        Ok(Machine {
            date: output("date", &["-u", "+%Y-%m-%d %H:%M UTC"])?,
            commit: output("git", &["describe", "--always", "--dirty", "--exclude=*"])
                .unwrap_or_else(|_| "unknown".to_owned()),
            hardware: format!(
                "{} × {processor}, {} memory, Linux {}",
                std::thread::available_parallelism()?,
                value("/proc/meminfo", "MemTotal")?,
                output("uname", &["-r"])?,
            ),
            file_system: output("stat", &["-f", "-c", "%T", directory])?,
            load_before: load()?,
        })
    }
}

impl Machine {
    /// Prints the report of a subcommand, and keeps it in `tools/bench/results` unless options have changed its sizes.
    pub fn publish(&self, title: &str, body: &str) -> Result<()> {
        println!("{}", self.save(title, body)?);
        Ok(())
    }

    /// Keeps the report in the same way, and returns it.
    pub fn save(&self, title: &str, body: &str) -> Result<String> {
        let arguments: Vec<String> = std::env::args().skip(1).collect();
        let Machine {
            date,
            commit,
            hardware,
            load_before,
            ..
        } = self;
        let command = arguments.join(" ");
        let page = format!(
            "# {title}\n\n`cargo xtask bench {command}`: {date}, commit {commit}. {hardware}. Load average before the start {load_before}.\n\n{body}"
        );
        keep("md", &page).map(|()| page)
    }
}
