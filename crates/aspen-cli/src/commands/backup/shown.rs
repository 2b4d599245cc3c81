//! The progress and the times of backups, for people.

use std::pin::pin;
use std::time::{Duration, UNIX_EPOCH};

use aspen_backup::Progress;
use aspen_core::runtime;
use indicatif::ProgressBar;

use crate::progress_bar::{spinner, style};

/// How often the progress is shown.
const SHOWN_EVERY: Duration = Duration::from_millis(200);

/// Runs work and shows its progress on standard error, if that is a terminal.
pub(in crate::commands) async fn watched<T>(
    bar: &ProgressBar,
    progress: &Progress,
    work: impl Future<Output = T>,
) -> T {
    let mut work = pin!(work);
    loop {
        tokio::select! {
            biased;
            done = &mut work => {
                bar.finish_and_clear();
                return done;
            }
            () = runtime::sleep(SHOWN_EVERY) => {
                bar.set_position(progress.bytes());
                bar.set_message(format!("{} keys", progress.keys()));
            }
        }
    }
}

/// A counter of work whose end is not known.
pub(in crate::commands) fn counter() -> ProgressBar {
    spinner("{msg}, {bytes} ({bytes_per_sec}, {elapsed})")
}

/// A bar for so many bytes; a counter when they are not known.
pub(in crate::commands) fn bar(total_bytes: Option<u64>) -> ProgressBar {
    let Some(total) = total_bytes else { return counter() };
    ProgressBar::new(total)
        .with_style(style("{bar:40} {percent} %, {msg} ({bytes_per_sec}, {eta} left)"))
}

/// A time in UTC, to the second.
pub(in crate::commands) fn utc(unix_ms: u64) -> String {
    // Years after 9999 cannot be formatted.
    let time = UNIX_EPOCH + Duration::from_millis(unix_ms.min(253_402_300_799_000));
    humantime::format_rfc3339_seconds(time).to_string()
}

/// The same with milliseconds, so that `restore --at` finds exactly that moment.
pub(in crate::commands) fn utc_ms(unix_ms: u64) -> String {
    let time =
        std::time::UNIX_EPOCH + std::time::Duration::from_millis(unix_ms.min(253_402_300_799_999));
    humantime::format_rfc3339_millis(time).to_string()
}
