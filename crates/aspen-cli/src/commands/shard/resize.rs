//! Changes of the number of shards: `aspen shard resize`, and what pauses, resumes or cancels it.

use std::io::{self, IsTerminal};
use std::time::Duration;

use aspen_client::Client;
use aspen_core::runtime::{self, Instant};
use aspen_core::{
    ControlError, ControlRequest, ControlResponse, ErrorKind, ResizePhase, ResizeRequest,
    ResizeStatus,
};
use indicatif::{HumanBytes, ProgressBar};

use crate::commands::cluster::view::resize::{copied_permille, has_ended, json, sentence};
use crate::commands::interrupt::Interrupts;
use crate::exit::CliError;
use crate::output::Output;
use crate::progress_bar::style;

/// How often the cluster is asked how far it is.
const ASKED_EVERY: Duration = Duration::from_secs(1);

/// How often that is printed where a bar cannot be drawn.
const PRINTED_EVERY: Duration = Duration::from_secs(10);

/// How long a cluster that does not answer is waited for.
const UNANSWERED_MAX: Duration = Duration::from_secs(60);

/// How long a list of the shards waits for the last change of their number: nodes of an earlier
/// version do not answer.
const LAST_TIMEOUT: Duration = Duration::from_secs(2);

/// The last change of the number of shards, if there was one and the cluster says so.
pub(crate) async fn last(client: &Client) -> Option<ResizeStatus> {
    let asking = runtime::timeout(LAST_TIMEOUT, ask(client, ResizeRequest::Status)).await;
    asking.ok()?.ok()?
}

/// Asks for something, and shows how far the change is then.
pub(crate) async fn request(
    client: &Client,
    request: ResizeRequest,
    output: &mut Output,
) -> Result<(), CliError> {
    let status = expect(ask(client, request).await?)?;
    match output.is_json() {
        true => output.json(&json(&status)),
        false => output.line(sentence(&status)),
    }
}

/// Changes the number of shards, and waits for it.
pub(super) async fn run(
    client: &Client,
    start: ResizeRequest,
    mut interrupts: Interrupts,
    output: &mut Output,
) -> Result<(), CliError> {
    let begun = expect(ask(client, start).await?)?;
    let ask = async || expect(ask(client, ResizeRequest::Status).await?);
    let display = Display::new(io::stderr().is_terminal());
    let ended = wait(begun, ask, &mut interrupts, display, output).await?;
    match output.is_json() {
        true => output.json(&json(&ended)),
        false => output.line(summary(&ended)),
    }
}

async fn ask(client: &Client, request: ResizeRequest) -> Result<Option<ResizeStatus>, CliError> {
    match client.control(ControlRequest::Resize(request)).await? {
        ControlResponse::Resize(status) => Ok(status.map(|status| *status)),
        other => Err(ControlError::Bug(format!("unexpected response to Resize: {other:?}")).into()),
    }
}

fn expect(status: Option<ResizeStatus>) -> Result<ResizeStatus, CliError> {
    let missing = || CliError::Failed("the number of shards has never changed".to_owned());
    status.ok_or_else(missing)
}

fn summary(status: &ResizeStatus) -> String {
    let ResizeStatus { to, keys, bytes, begun_ms, .. } = status;
    let shards = if *to == 1 { "shard" } else { "shards" };
    let took_ms = status.ended_ms.unwrap_or(*begun_ms).saturating_sub(*begun_ms);
    let took = humantime::format_duration(Duration::from_secs(took_ms.div_ceil(1_000)));
    let plural = if *keys == 1 { "" } else { "s" };
    format!(
        "the store has {to} {shards}: copied {keys} key{plural} ({}) in {took}",
        HumanBytes(*bytes)
    )
}

/// Waits until a change has ended, and shows how far it is.
///
/// # Errors
/// When it was cancelled, an interrupt arrives, or the cluster does not answer for too long.
async fn wait(
    begun: ResizeStatus,
    ask: impl AsyncFn() -> Result<ResizeStatus, CliError>,
    interrupts: &mut Interrupts,
    mut display: Display,
    output: &mut Output,
) -> Result<ResizeStatus, CliError> {
    let (mut status, mut answered) = (begun.clone(), runtime::now());
    while !has_ended(&status) {
        display.show(&status, output);
        let asking = async {
            runtime::sleep(ASKED_EVERY).await;
            ask().await
        };
        let answer = tokio::select! {
            biased;
            signal = interrupts.next() => {
                display.clear();
                output.remark(
                    "the resize continues: `aspen shard list` shows its progress, and `aspen shard \
                     cancel` cancels it",
                );
                return Err(crate::commands::interrupt::ended_by(signal));
            }
            answer = asking => answer,
        };
        match answer {
            Ok(next) => (status, answered) = (next, runtime::now()),
            Err(error) if may_pass(&error) && runtime::now() < answered + UNANSWERED_MAX => {}
            Err(error) => {
                return Err(error.at("the resize continues, but the cluster is not responding"));
            }
        }
        if status.begun_ms != begun.begun_ms {
            let detail = format!("another resize has started: {}", sentence(&status));
            return Err(CliError::Failed(detail));
        }
    }
    display.clear();
    match status.phase {
        ResizePhase::Cancelled => {
            let reason = status.problem.map_or_else(String::new, |it| format!("; {it}"));
            let detail = format!("cancelled: the store still has {} shards{reason}", status.from);
            Err(CliError::Failed(detail))
        }
        _ => Ok(status),
    }
}

/// Whether the cluster may answer again soon.
fn may_pass(error: &CliError) -> bool {
    let CliError::Control(error) = error else { return false };
    matches!(error.kind(), ErrorKind::Retry | ErrorKind::Refresh | ErrorKind::Unavailable)
}

/// Shows the progress: a bar on a terminal, otherwise a line from time to time.
struct Display {
    bar: Option<ProgressBar>,
    printed: Option<(Instant, ResizePhase)>,
    /// When the first keys were copied, and how many thousandths of them.
    first: Option<(Instant, u16)>,
}

impl Display {
    fn new(is_terminal: bool) -> Self {
        let bar = is_terminal.then(|| ProgressBar::new(1_000).with_style(style("{bar:30} {msg}")));
        Self { bar, printed: None, first: None }
    }

    fn show(&mut self, status: &ResizeStatus, output: &mut Output) {
        let now = runtime::now();
        let remaining = self.remaining(status, now).map_or_else(String::new, |remaining| {
            let seconds = Duration::from_secs(remaining.as_secs() + 1);
            format!(", about {} left", humantime::format_duration(seconds))
        });
        let problem = status.problem.as_ref().map_or_else(String::new, |it| format!("; {it}"));
        let text = format!("{}{remaining}{problem}", sentence(status));
        if let Some(bar) = &self.bar {
            bar.set_position(u64::from(copied_permille(status)));
            return bar.set_message(text);
        }
        let is_due = self.printed.is_none_or(|(printed, phase)| {
            phase != status.phase || now.duration_since(printed) >= PRINTED_EVERY
        });
        if is_due {
            self.printed = Some((now, status.phase));
            output.remark(text);
        }
    }

    /// How long the rest of the keys takes at the speed so far.
    fn remaining(&mut self, status: &ResizeStatus, now: Instant) -> Option<Duration> {
        let copied = copied_permille(status);
        if status.phase != ResizePhase::Copying || status.is_paused {
            self.first = None;
            return None;
        }
        let (since, before) = *self.first.get_or_insert((now, copied));
        let done = u32::from(copied.saturating_sub(before));
        let rest = u32::from(1_000 - copied);
        (done > 0).then(|| now.duration_since(since) * rest / done)
    }

    fn clear(&self) {
        self.bar.iter().for_each(ProgressBar::finish_and_clear);
    }
}

#[cfg(test)]
mod tests;
