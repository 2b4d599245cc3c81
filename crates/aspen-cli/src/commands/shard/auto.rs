//! The command `aspen shard auto`.

use std::time::Duration;

use aspen_client::Client;
use aspen_core::request::growth::{GetGrowth, GrowthPlan, GrowthPolicy, GrowthStatus, SetGrowth};
use serde_json::json;

use crate::args::shard::AutoArgs;
use crate::exit::CliError;
use crate::output::Output;
use crate::text;

pub(super) async fn run(
    client: &Client,
    args: AutoArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    if args.off || args.max.is_some() {
        client.request(&SetGrowth { policy: policy(&args) }).await?;
    }
    let status = client.request(&GetGrowth).await?;
    if output.is_json() {
        return output.json(&json!({ "automatic_growth": status }));
    }
    output.line(status.as_ref().map_or("automatic growth: off".to_owned(), sentence))
}

fn policy(args: &AutoArgs) -> Option<GrowthPolicy> {
    let mut policy = GrowthPolicy::up_to(args.max?);
    policy.from_one_shard = args.from_one_shard;
    if let Some(mib) = args.shard_mib {
        policy.shard_bytes_max = u64::from(mib) << 20;
    }
    if let Some(notice) = args.notice {
        policy.notice_ms = u64::try_from(notice.as_millis()).unwrap_or(u64::MAX);
    }
    Some(policy)
}

pub(crate) fn sentence(GrowthStatus { policy, plan }: &GrowthStatus) -> String {
    let (shards, mib) = (policy.shards_max, policy.shard_bytes_max >> 20);
    let plan = plan.as_ref().map_or("no resize is planned".to_owned(), announcement);
    let noun = if shards == 1 { "shard" } else { "shards" };
    format!("automatic growth: up to {shards} {noun} of {mib} MiB; {plan}")
}

pub(crate) fn announcement(plan: &GrowthPlan) -> String {
    let GrowthPlan { shards, reason, starts_in_ms, obstacle } = plan;
    let notice = humantime::format_duration(Duration::from_secs(starts_in_ms.div_ceil(1_000)));
    let when = if *starts_in_ms == 0 { "now".to_owned() } else { format!("in {notice}") };
    let held =
        obstacle.as_ref().map(|obstacle| format!("; on hold: {obstacle}")).unwrap_or_default();
    text::escape(
        format!("a resize to {shards} shards is due {when}, because {reason}{held}").as_bytes(),
    )
}
