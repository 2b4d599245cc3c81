//! The status of replica placement, as lines and JSON.

use aspen_core::{ClusterStatus, PlacementStatus};
use serde_json::{Value as Json, json};

use crate::exit::CliError;
use crate::output::Output;

/// How many finished steps a table shows; JSON has all that are known.
const DONE_SHOWN_MAX: usize = 8;

/// One line for each step.
pub(super) fn lines(status: &ClusterStatus, output: &mut Output) -> Result<(), CliError> {
    let Some(PlacementStatus { done, under_way, blocked, .. }) = &status.placement else {
        return Ok(());
    };
    let left_out = done.len().saturating_sub(DONE_SHOWN_MAX);
    let parts = [
        ("done", done.get(left_out..)),
        ("moving", Some(&under_way[..])),
        ("stuck", Some(&blocked[..])),
    ];
    for (part, lines) in parts {
        let lines = lines.into_iter().flatten();
        lines.into_iter().try_for_each(|line| output.line(format!("{part}: {line}")))?;
    }
    Ok(())
}

pub(super) fn json(status: &ClusterStatus) -> Json {
    status.placement.as_ref().map_or(Json::Null, |told| {
        json!({
            "at_rest": told.at_rest,
            "done": told.done,
            "under_way": told.under_way,
            "blocked": told.blocked,
        })
    })
}
