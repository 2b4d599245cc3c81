//! The command `aspen compact`.

use aspen_client::Client;
use aspen_core::Position;
use serde_json::json;

use crate::args::shard::OneShard;
use crate::exit::CliError;
use crate::output::Output;
use crate::text;

pub(super) async fn run(
    client: &Client,
    position: Position,
    of: OneShard,
    output: &mut Output,
) -> Result<(), CliError> {
    let horizon = match (of.shard, &position) {
        (Some(shard), Position::Sole(revision)) => {
            client.shard(shard).await?.compact(*revision).await?.into()
        }
        (Some(_), Position::OfShards(_)) => {
            let detail =
                format!("--shard needs a single revision, but {position} already names shards");
            return Err(CliError::Invalid(detail));
        }
        (None, _) => client.compact_to(&position).await?,
    };
    match output.is_json() {
        true => output.json(&json!({
            "horizon": text::revision(horizon.revision()),
            "position": horizon.to_string(),
        })),
        false => output.line(format!("the oldest readable revision is {horizon}")),
    }
}
