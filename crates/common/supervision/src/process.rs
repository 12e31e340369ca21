//! Processes by pid and start time.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};

use crate::home::Home;

/// A process that was started once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Process {
    pid: u32,
    /// Clock ticks since boot, field 22 of `/proc/PID/stat`.
    start_time: u64,
}

/// State, parent and start time of a process.
pub(crate) fn stat(pid: u32) -> Option<(char, u32, u64)> {
    // The watchdog calls this for every backend. One read returns all the fields that are needed.
    let (mut file, mut bytes) = (std::fs::File::open(format!("/proc/{pid}/stat")).ok()?, [0; 1024]);
    let length = file.read(&mut bytes).ok()?;
    let text = String::from_utf8_lossy(&bytes[..length]);
    // The command's name stands in parentheses and may hold anything.
    let (_, rest) = text.rsplit_once(')')?;
    let mut fields = rest.split_ascii_whitespace();
    let state = fields.next()?.chars().next()?;
    Some((state, fields.next()?.parse().ok()?, fields.nth(17)?.parse().ok()?))
}

impl Process {
    /// The process that has this pid now.
    pub fn of(pid: u32) -> Option<Process> {
        let (_, _, start_time) = stat(pid)?;
        Some(Process { pid, start_time })
    }

    /// The process that a pid file names, if it lives and is one of `directory`'s: the file may have come with a copy, or be
    /// left from an earlier boot.
    pub fn from_file(file: &Path, directory: &Path) -> Option<Process> {
        Process::from_token(&std::fs::read_to_string(file).ok()?, directory)
    }

    /// The same for the text of [`Process::token`].
    pub fn from_token(text: &str, directory: &Path) -> Option<Process> {
        let mut fields = text.trim().splitn(3, ' ');
        let process = Process {
            pid: fields.next()?.parse().ok()?,
            start_time: fields.next()?.parse().ok()?,
        };
        let is_at_home = match fields.next() {
            Some(home) => Home::of(directory).ok()?.to_string() == home,
            None => process.was_started_for(directory),
        };
        (is_at_home && process.is_alive()).then_some(process)
    }

    /// Pid files of version 0.1 in the making name no home, but the command line of each daemon names its directory.
    fn was_started_for(&self, directory: &Path) -> bool {
        let line = std::fs::read(format!("/proc/{}/cmdline", self.pid)).unwrap_or_default();
        let mut arguments = line
            .split(|byte| *byte == 0)
            .skip_while(|argument| *argument != b"--dir");
        let named = arguments.nth(1).map(|named| Path::new(OsStr::from_bytes(named)));
        let same = |named: &Path| Some(Home::of(named).ok()? == Home::of(directory).ok()?);
        named.and_then(same).unwrap_or(false)
    }

    /// Writes a pid file in the name of a directory, whole or not at all: an agent that reads half of one would start the daemon a
    /// second time.
    pub fn write_file(&self, file: &Path, directory: &Path) -> io::Result<()> {
        let mut new = file.as_os_str().to_owned();
        new.push(".new");
        std::fs::write(&new, self.token(directory)? + "\n")?;
        std::fs::rename(&new, file)
    }

    /// A text that names this process, in this boot and for this directory only.
    pub fn token(&self, directory: &Path) -> io::Result<String> {
        Ok(format!("{} {} {}", self.pid, self.start_time, Home::of(directory)?))
    }

    /// Its pid.
    pub fn pid(&self) -> u32 {
        self.pid
    }

    /// Whether it lives. One that ended and was not waited for is dead.
    pub fn is_alive(&self) -> bool {
        stat(self.pid).is_some_and(|(state, _, start_time)| state != 'Z' && start_time == self.start_time)
    }

    /// Whether it was stopped by a signal.
    pub fn is_stopped(&self) -> bool {
        stat(self.pid).is_some_and(|(state, _, _)| state == 'T')
    }

    /// Whether it and everything below it was stopped by a signal.
    pub fn tree_is_stopped(&self) -> io::Result<bool> {
        // Itself first: once it stands still, nothing new comes right below it.
        Ok(self.is_stopped() && descendants(self.pid)?.iter().all(Process::is_stopped))
    }

    /// Sends a signal; to a dead process it is no error.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        if !self.is_alive() {
            return Ok(());
        }
        let pid = i32::try_from(self.pid).ok().and_then(Pid::from_raw);
        match kill_process(pid.ok_or(io::ErrorKind::InvalidInput)?, signal) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Sends a signal to it and to everything below it.
    pub fn signal_tree(&self, signal: Signal) -> io::Result<()> {
        let below = descendants(self.pid)?;
        self.signal(signal)?;
        below.iter().try_for_each(|process| process.signal(signal))
    }
}

/// Every living process below `root`: those that are there when it is asked.
pub fn descendants(root: u32) -> io::Result<Vec<Process>> {
    let mut children: BTreeMap<u32, Vec<Process>> = BTreeMap::new();
    for entry in std::fs::read_dir("/proc")? {
        let Some(pid) = entry?.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        // One that has ended since the folder was read is not there any more.
        if let Some((state, parent, start_time)) = stat(pid)
            && state != 'Z'
        {
            children.entry(parent).or_default().push(Process { pid, start_time });
        }
    }
    let mut found = children.remove(&root).unwrap_or_default();
    let mut next = 0;
    while let Some(process) = found.get(next) {
        found.extend(children.remove(&process.pid).unwrap_or_default());
        next += 1;
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_known_by_pid_and_start_time() {
        let mut child = std::process::Command::new("sleep").arg("100").spawn().expect("sleep");
        let process = Process::of(child.id()).expect("it lives");
        assert!(descendants(std::process::id()).expect("/proc").contains(&process));
        let folder = std::env::temp_dir().join(format!("borealis-pid-{}", std::process::id()));
        let (home, copy) = (folder.join("home"), folder.join("copy"));
        for directory in [&home, &copy] {
            std::fs::create_dir_all(directory).expect("a temporary folder");
        }
        let file = home.join("sleep.pid");
        process.write_file(&file, &home).expect("a pid file");
        assert_eq!(Process::from_file(&file, &home), Some(process));
        std::fs::copy(&file, copy.join("sleep.pid")).expect("a copy");
        let copied = Process::from_file(&copy.join("sleep.pid"), &copy);
        assert_eq!(copied, None, "it lives, but not for the copy");
        let renamed = folder.join("renamed");
        std::fs::rename(&home, &renamed).expect("another name");
        let file = renamed.join("sleep.pid");
        assert_eq!(Process::from_file(&file, &renamed), Some(process));
        let another = Process {
            start_time: process.start_time + 1,
            ..process
        };
        assert!(!another.is_alive(), "a reused pid is somebody else");
        process.signal(Signal::KILL).expect("it is ours");
        child.wait().expect("it is our child");
        assert!(!process.is_alive());
        assert_eq!(Process::from_file(&file, &renamed), None);
        std::fs::remove_dir_all(&folder).expect("the folder is ours");
    }

    /// As clusters have them that an earlier build started, and that are still to be stopped.
    #[test]
    fn a_pid_file_without_a_home_counts_for_the_directory_on_the_command_line() {
        let folder = std::env::temp_dir().join(format!("borealis-pid-old-{}", std::process::id()));
        let (home, copy) = (folder.join("home"), folder.join("copy"));
        for directory in [&home, &copy] {
            std::fs::create_dir_all(directory).expect("a temporary folder");
        }
        let mut child = std::process::Command::new("sh")
            .args(["-c", "read line", "--dir"])
            .arg(&home)
            .stdin(std::process::Stdio::piped())
            .spawn()
            .expect("sh");
        let process = Process::of(child.id()).expect("it lives");
        // Until it is the shell, its command line is this program's.
        while process.is_alive() && !process.was_started_for(&home) {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        let file = folder.join("old.pid");
        std::fs::write(&file, format!("{} {}\n", process.pid, process.start_time)).expect("a pid file");
        assert_eq!(Process::from_file(&file, &home), Some(process));
        assert_eq!(Process::from_file(&file, &copy), None);
        process.signal_tree(Signal::KILL).expect("they are ours");
        child.wait().expect("it is our child");
        std::fs::remove_dir_all(&folder).expect("the folder is ours");
    }

    #[test]
    fn a_signal_to_a_tree_reaches_the_children_of_children() {
        let script = "sh -c 'sleep 101 & sleep 102 & wait' & wait";
        let mut shell = std::process::Command::new("sh")
            .args(["-c", script])
            .spawn()
            .expect("sh");
        let process = Process::of(shell.id()).expect("it lives");
        let tree = loop {
            let tree = descendants(shell.id()).expect("/proc");
            if tree.len() == 3 {
                break tree;
            }
            std::thread::sleep(std::time::Duration::from_millis(1));
        };
        process.signal(Signal::STOP).expect("it is ours");
        while !process.is_stopped() {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        assert!(!process.tree_is_stopped().expect("/proc"), "those below it go on");
        process.signal_tree(Signal::STOP).expect("they are ours");
        while !process.tree_is_stopped().expect("/proc") {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        assert!(tree.iter().all(Process::is_stopped));
        process.signal_tree(Signal::KILL).expect("they are ours");
        shell.wait().expect("it is our child");
        while tree.iter().any(Process::is_alive) {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
    }
}
