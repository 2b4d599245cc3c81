//! Shows the progress and the warnings of an import.

use aspen_import::{ImportEvent, ImportObserver, ImportStage};
use indicatif::ProgressBar;

use crate::output::Output;
use crate::progress_bar::style;

/// Runs an import, with a progress bar if standard error is a terminal. `unit` names the records,
/// and `skipped` precedes each bad line.
pub(in crate::commands) async fn observed<T>(
    output: &Output,
    unit: &'static str,
    skipped: &'static str,
    import: impl AsyncFnOnce(ImportObserver) -> T,
) -> T {
    let progress = ProgressBar::new_spinner();
    let (bar, remarks) = (progress.clone(), output.remarks());
    let observer = ImportObserver::new(move |event| match event {
        ImportEvent::Started { stage, total_bytes } => start(&bar, stage, total_bytes),
        ImportEvent::Advanced { bytes, records } => {
            bar.set_position(bytes);
            bar.set_message(format!("{records} {unit}"));
        }
        ImportEvent::Warning(warning) => bar.suspend(|| remarks.print(warning)),
        ImportEvent::Skipped(line) => bar.suspend(|| remarks.print(format!("{skipped} {line}"))),
        _ => {}
    });
    let result = Box::pin(import(observer)).await;
    progress.finish_and_clear();
    result
}

fn start(bar: &ProgressBar, stage: ImportStage, total_bytes: Option<u64>) {
    let template = match total_bytes {
        Some(_) => "{bar:30} {bytes}/{total_bytes} {prefix} {msg} ({eta} left)",
        None => "{spinner} {prefix} {msg} ({elapsed})",
    };
    bar.set_style(style(template));
    bar.reset();
    bar.set_length(total_bytes.unwrap_or(0));
    bar.set_message("");
    bar.set_prefix(match stage {
        ImportStage::Survey => "surveyed",
        ImportStage::Check => "checked",
        ImportStage::Index => "indexed",
        _ => "wrote",
    });
}
