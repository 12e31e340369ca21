//! `make demo-hosts`: a cluster of three hosts on one machine, which is controlled from a second terminal.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result, anyhow, bail, ensure};
use harness::hosts::{self, Host, Network};

/// The socket of the running demo, beside this program.
const SOCKET: &str = "demo-hosts.sock";
const USAGE: &str = "\
usage: demo-hosts COMMAND        (as root; host N has the address 192.0.2.N)
  start [OPTIONS]      run hosts 1 to 3 in the foreground, with these options for `borealis up`
  start --empty        only boot them, so that you can run `up`, `host invite` and `join` yourself
  on N [PROGRAM ...]   run a program or a shell on a host, such as: on 2 borealis status
  client [PROGRAM ...] run a program or a shell on the clients' machine
  cut N                silently disconnect a host
  isolate N            disconnect it from the other hosts, but not from clients
  heal                 connect all hosts again
  kill N               cut its power
  reboot N             start it again
  destroy N            kill it and erase its disk
  add ZONE             boot another empty host
  stop                 remove all hosts and their data, as Ctrl-C does";

/// The command line that the caller runs in the demo's namespaces, if any, or an error message.
type Reply = Result<Vec<String>, String>;

fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let words = Vec::from_iter(arguments.iter().map(String::as_str));
    // The absolute path may be too long for the address of a socket.
    std::env::set_current_dir(std::env::current_exe()?.with_file_name(""))?;
    match words.as_slice() {
        [] | ["--help" | "-h" | "help"] => Ok(writeln!(std::io::stdout(), "{USAGE}")?),
        ["start", options @ ..] => hosts::isolated_program("demo-hosts", |network| serve(network, options)),
        _ => send(&words),
    }
}

fn serve(network: &Network, options: &[&str]) -> Result<()> {
    ensure!(UnixStream::connect(SOCKET).is_err(), "the demo is already running");
    if std::fs::exists(SOCKET)? {
        std::fs::remove_file(SOCKET)?;
    }
    let listener = UnixListener::bind(SOCKET)?;
    std::fs::set_permissions(SOCKET, PermissionsExt::from_mode(0o600))?;
    let hosts = network.add_three_hosts()?;
    if options != ["--empty"] {
        println!("Creating a cluster on host 1, joining hosts 2 and 3, and waiting for the data to spread.");
        // The hosts stay after a failure, so that they can be inspected.
        match network
            .form_cluster(&hosts, options)
            .and_then(|()| hosts[0].borealis(&["status"]))
        {
            Ok(status) => println!("{status}"),
            Err(error) => eprintln!("error: {error:#}"),
        }
    }
    println!(
        "The hosts' disks are in {}.",
        hosts[0].disk().with_file_name("").display()
    );
    println!("All hosts share the folder {}.", network.shared_folder().display());
    println!(
        "In another terminal, run {}.\n\n{USAGE}",
        std::env::current_exe()?.display()
    );
    for stream in listener.incoming() {
        match answer(network, &stream?) {
            Ok(words) if words == ["stop"] => break,
            Ok(_) => {}
            Err(error) => eprintln!("a command was not answered: {error:#}"),
        }
    }
    Ok(std::fs::remove_file(SOCKET)?)
}

/// Executes one command, and returns its words.
fn answer(network: &Network, stream: &UnixStream) -> Result<Vec<String>> {
    stream.set_read_timeout(Some(harness::SOON))?;
    let line = BufReader::new(stream).lines().next().context("it is empty")??;
    let words: Vec<String> = serde_json::from_str(&line)?;
    let outcome = execute(network, &Vec::from_iter(words.iter().map(String::as_str)));
    let reply: Reply = outcome.map_err(|error| format!("{error:#}"));
    serde_json::to_writer(stream, &reply)?;
    Ok(words)
}

fn execute(network: &Network, words: &[&str]) -> Result<Vec<String>> {
    let host = |number: &str| -> Result<Host> {
        let index = number.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
        let host = index.and_then(|index| network.hosts().get(index).cloned());
        host.with_context(|| format!("there is no host {number}"))
    };
    match words {
        ["on", number, program @ ..] => return Ok(command_line(host(number)?.command("env"), program)),
        ["client", program @ ..] => return Ok(command_line(Command::new("env"), program)),
        ["add", zone] => return Ok(vec!["echo".to_owned(), network.add_host(zone)?.address().to_string()]),
        ["cut", number] => host(number)?.cut()?,
        ["isolate", number] => host(number)?.isolate()?,
        ["heal"] => network.heal()?,
        ["kill", number] => host(number)?.kill()?,
        ["reboot", number] => host(number)?.reboot()?,
        ["destroy", number] => host(number)?.destroy()?,
        ["stop"] => {}
        _ => bail!("{USAGE}"),
    }
    Ok(Vec::new())
}

fn command_line(mut launcher: Command, program: &[&str]) -> Vec<String> {
    launcher.args(if program.is_empty() { &["bash"] } else { program });
    let words = [launcher.get_program()].into_iter().chain(launcher.get_args());
    words.map(|word| word.to_string_lossy().into_owned()).collect()
}

fn send(words: &[&str]) -> Result<()> {
    let mut stream = UnixStream::connect(SOCKET).context("connect to the demo, which `make demo-hosts` starts")?;
    let demo = rustix::net::sockopt::socket_peercred(&stream)?.pid.as_raw_nonzero();
    writeln!(stream, "{}", serde_json::to_string(words)?)?;
    let program = serde_json::from_reader::<_, Reply>(stream)?.map_err(|message| anyhow!(message))?;
    if program.is_empty() {
        return Ok(());
    }
    let namespaces = ["--target", &demo.to_string(), "--net", "--mount", "--pid"];
    Err(Command::new("nsenter").args(namespaces).args(program).exec()).context("run nsenter")
}
