//! The signals that ask the process to end.

use std::fs::File;

use aspen_core::runtime;
use rustix::process::{Signal, getpgrp};
use rustix::termios::tcgetpgrp;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use crate::exit::CliError;

/// The signals by which people, terminals and supervisors end a process.
const ENDING: [(Signal, SignalKind); 3] = [
    (Signal::INT, SignalKind::interrupt()),
    (Signal::TERM, SignalKind::terminate()),
    (Signal::HUP, SignalKind::hangup()),
];

/// These signals in the order of arrival.
pub(super) struct Interrupts {
    arriving: mpsc::Receiver<Signal>,
}

/// Listens for the signals, which from then on do not end the process directly. A hangup that is
/// ignored stays so, for commands that are started from here, too: that is what `nohup` does.
///
/// # Errors
/// When the operating system refuses.
pub(super) fn signals() -> Result<Interrupts, CliError> {
    let (arrived, arriving) = mpsc::channel(1);
    for (number, kind) in ENDING {
        if number == Signal::HUP && is_ignored(number) {
            continue;
        }
        let mut stream = signal(kind).map_err(CliError::io("cannot listen for signals"))?;
        let arrived = arrived.clone();
        runtime::spawn(async move {
            while stream.recv().await.is_some() && arrived.send(number).await.is_ok() {}
        });
    }
    Ok(Interrupts { arriving })
}

/// Whether the process was started with a signal ignored. Only Linux tells without `unsafe` code;
/// elsewhere a hangup is left alone.
fn is_ignored(signal: Signal) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    ignored_signals(&status).is_none_or(|ignored| ignored & (1 << (signal.as_raw() - 1)) != 0)
}

/// The bits of the ignored signals in `/proc/PID/status`, the first for signal 1.
fn ignored_signals(status: &str) -> Option<u64> {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    u64::from_str_radix(mask.trim(), 16).ok()
}

/// Whether the terminal sends its interrupts to this process, and to the commands that it runs.
pub(super) fn is_in_foreground() -> bool {
    let terminal = File::open("/dev/tty").ok();
    terminal.and_then(|terminal| tcgetpgrp(terminal).ok()) == Some(getpgrp())
}

/// Returns the exit that shells report for a signal: 128 plus its number.
pub(super) fn ended_by(signal: Signal) -> CliError {
    CliError::Command(128 + u8::try_from(signal.as_raw()).unwrap_or(0))
}

impl Interrupts {
    /// Signals from a test.
    #[cfg(test)]
    pub(super) fn from(arriving: mpsc::Receiver<Signal>) -> Self {
        Self { arriving }
    }

    /// The next signal.
    pub(super) async fn next(&mut self) -> Signal {
        match self.arriving.recv().await {
            Some(signal) => signal,
            None => std::future::pending().await,
        }
    }

    /// Runs work that the next signal ends.
    pub(super) async fn or_end<T>(
        &mut self,
        work: impl Future<Output = Result<T, CliError>>,
    ) -> Result<T, CliError> {
        tokio::select! {
            biased;
            signal = self.next() => {
                Err(CliError::Failed(format!("interrupted by signal {}", signal.as_raw())))
            }
            done = work => done,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn ignored_signals_are_read_from_the_status() {
        let status = "Name:\taspen\nSigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\n";
        assert_eq!(ignored_signals(status), Some(0x1001));
        assert_eq!(ignored_signals("Name:\taspen\n"), None);
    }
}
