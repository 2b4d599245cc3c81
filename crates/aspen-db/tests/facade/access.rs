//! Named tickets.

use aspen_db::raw::core::request::access::{IssueTicket, RevokeTicket};
use aspen_db::raw::core::runtime;
use aspen_db::testing::TestCluster;
use aspen_db::{Aspen, ErrorKind, Result, Rights};

use crate::{TIMEOUT, layers, snapshots, tables};

async fn issue(admin: &Aspen) -> String {
    admin.client().request(&IssueTicket::new("app", Rights::Write, ["app/", "b/"])).await.unwrap()
}

async fn revoke(admin: &Aspen) {
    admin.client().request(&RevokeTicket { name: "app".to_owned() }).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn everything_works_inside_a_scope_until_it_is_revoked() -> Result<()> {
    let cluster = TestCluster::start_with_shards(1, 4).await?;
    let admin = cluster.connect().await?;
    let ticket = issue(&admin).await;
    let plain = Aspen::connect(&ticket).await?;
    assert!(plain.try_lock("report").await.unwrap_err().to_string().contains("--namespace"));
    let db = plain.namespace("app/")?;
    macro_rules! run {
        ($($case:path),*) => {$(
            runtime::timeout(TIMEOUT, Box::pin($case(db.clone()))).await.unwrap()?;
        )*};
    }
    run!(tables::counters, tables::cache, layers::locks, layers::elections, layers::queues);
    run!(layers::documents, layers::new_indexes, layers::time_series);
    run!(snapshots::ignore_later_writes);

    let _held = db.lock("shared").await?;
    assert!(admin.namespace("app/")?.try_lock("shared").await?.is_none());
    assert!(admin.try_lock("shared").await?.is_some());

    let db = plain;
    let mut watch = db.watch("b/").await?;
    assert_eq!(db.watch("other\0").await.unwrap_err().kind(), ErrorKind::Denied);
    db.transact(async |tx| (0..8).try_for_each(|it| tx.put(format!("b/{it}"), "v"))).await?;
    for _ in 0..8 {
        runtime::timeout(TIMEOUT, watch.try_next()).await.unwrap()?.unwrap();
    }
    revoke(&admin).await;
    assert_eq!(db.get("b/1").await.unwrap_err().kind(), ErrorKind::Denied);
    let ended = runtime::timeout(TIMEOUT, watch.try_next()).await.unwrap().unwrap_err();
    assert!(ended.to_string().contains("ticket app is revoked"), "{ended}");
    // The name is free again, but the old ticket stays revoked.
    Aspen::connect(issue(&admin).await).await?.get("b/1").await?.unwrap();
    assert_eq!(Aspen::connect(ticket).await.unwrap_err().kind(), ErrorKind::Denied);
    cluster.shutdown().await;
    Ok(())
}
