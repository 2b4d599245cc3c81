//! Hosts with a fixed delay between them, and the latency of a bare round trip and a bare sync.
//!
//! `testbed route HOSTS RTT_US LOSS_PERCENT MBIT` prints one line with the measured round trip in
//! microseconds and the path of each host's network namespace. It then routes packets until its
//! input is closed. With 0 Mbit/s, the bandwidth is unlimited.
//! `testbed sync FILE` prints the time of one write and sync in microseconds.
//! `testbed slow-sync DELAY_US PROGRAM [ARGUMENT...]` becomes the program, with slower syncs.
#![allow(clippy::disallowed_methods, reason = "a benchmark reads the clock")]

mod host;
mod link;
mod probe;
mod router;
mod slow_sync;

use std::error::Error;
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use host::Host;
use link::LinkFaults;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["route", hosts, rtt_us, loss, mbit] => {
            let faults = LinkFaults { loss_percent: loss.parse()?, mbit_per_s: mbit.parse()? };
            route(hosts.parse()?, Duration::from_micros(rtt_us.parse()?), faults)
        }
        ["sync", file] => {
            println!("{}", probe::sync(file.as_ref())?.as_micros());
            Ok(())
        }
        ["slow-sync", delay_us, program, ref arguments @ ..] => {
            let Err(error) = slow_sync::exec(delay_us, Command::new(program).args(arguments));
            Err(format!("cannot run {program} with slow syncs: {error}").into())
        }
        ["supervise", delay_us] => {
            Ok(slow_sync::supervise(&std::io::stdin(), Duration::from_micros(delay_us.parse()?))?)
        }
        _ => {
            Err("usage: testbed route HOSTS RTT_US LOSS MBIT | sync FILE | slow-sync US PROGRAM"
                .into())
        }
    }
}

fn route(count: u8, rtt: Duration, faults: LinkFaults) -> Result<(), Box<dyn Error>> {
    /// Set after the probe, which does not survive loss.
    static FAULTS: OnceLock<LinkFaults> = OnceLock::new();
    let create = |number| Host::create(number, faults != LinkFaults::default());
    let created: Result<Vec<_>, _> = (1..=count).map(create).collect();
    let (hosts, devices): (Vec<_>, Vec<_>) = created?.into_iter().unzip();
    std::thread::spawn(move || {
        let Err(error) = router::run(&devices, rtt / 2, &FAULTS);
        eprintln!("the router failed: {error}");
        std::process::exit(1);
    });
    let [first, .., last] = &hosts[..] else { return Err("a network needs two hosts".into()) };
    let paths: Vec<String> = hosts.iter().map(Host::namespace_path).collect();
    let measured = probe::round_trip(first, last)?;
    FAULTS.get_or_init(|| faults);
    println!("{} {}", measured.as_micros(), paths.join(" "));
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink())?;
    Ok(())
}
