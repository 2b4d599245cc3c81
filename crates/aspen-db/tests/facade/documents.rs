//! Batches, pages, patches and named indexes of collections.

use aspen_db::document::{DocumentIndex, DocumentType, Patch, Placement, Query, field, filter};
use aspen_db::{Aspen, Conflict, Result};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, DocumentType)]
struct Part {
    #[document(id)]
    id: u8,
    #[document(index)]
    size: u8,
}

const PARTS: [Part; 3] =
    [Part { id: 0, size: 1 }, Part { id: 1, size: 2 }, Part { id: 2, size: 3 }];

pub(crate) async fn batches_and_pages(db: Aspen) -> Result<()> {
    let db = db.namespace("pages/")?;
    let parts = db.collection_with_placement::<Part>("parts", Placement::Global).await?;
    assert!(db.collection_with_placement::<Part>("parts", Placement::default()).await.is_err());
    parts.insert_many(&PARTS).await?;
    let taken = parts.insert_many(&[Part { id: 9, size: 0 }, PARTS[1]]).await.unwrap_err();
    assert!(matches!(taken.conflict(), Some(Conflict::Duplicate { id, .. }) if id == "1"));
    assert_eq!(parts.get_many(["9", "2"]).await?, [None, Some(PARTS[2])]);

    let query = Query::all().order_by("size");
    let first = parts.find_page(query.clone(), 2, None).await?;
    let patched = parts.patch(2, &Patch::merge(json!({"size": 0}))).await?;
    assert_eq!(parts.find_one(query.clone()).await?, patched);
    let last = parts.find_page(query, 2, first.cursor.as_ref()).await?;
    assert_eq!([first.documents, last.documents].concat(), PARTS);

    parts.set_schema(Some(json!({"maxProperties": 2}))).await?;
    for refused in [json!({"id": 7}), json!({"size": "large"}), json!({"third": 1})] {
        assert!(parts.patch(2, &Patch::merge(refused)).await.is_err());
    }
    assert_eq!(db.collection_names().await?, ["parts"]);
    assert!(db.drop_collection("parts").await?);
    Ok(())
}

#[tokio::test]
async fn a_named_index_is_used_or_the_query_fails() -> Result<()> {
    let db = Aspen::memory().await?;
    let parts = db.collection::<Part>("parts").await?;
    parts.insert_many(&PARTS).await?;
    let large =
        DocumentIndex { only: Some("size = 3".into()), ..DocumentIndex::new("large").field("id") };
    db.collection::<Part>("parts").await?.raw().create_index(large, |_| {}).await?;

    for (index, text) in
        [("by_size", "size > 2"), ("by_size", "size < 1 or size > 2"), ("large", "size = 3")]
    {
        let named = parts.using_index(index);
        assert!(format!("{:?}", named.explain(filter(text)?).await?.access).contains(index));
        assert_eq!(named.find(filter(text)?).all().await?, [PARTS[2]], "{text}");
    }
    for (index, reason) in [("by_size", "neither"), ("large", "only some"), ("x", "no such index")]
    {
        let named = parts.using_index(index);
        let found = db.transact(async |tx| tx.collection(&named).count(field("id").eq(1)).await);
        let error = found.await.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn concurrent_updates_in_one_transaction_all_apply() -> Result<()> {
    let db = Aspen::memory().await?;
    let parts = db.collection::<Part>("parts").await?;
    parts.insert(&PARTS[0]).await?;
    db.transact(async |tx| {
        let (parts, patch) = (tx.collection(&parts), Patch::merge(json!({})));
        let grow = || parts.update(0, |part| part.size += 1);
        tokio::try_join!(grow(), grow(), parts.patch(0, &patch))
    })
    .await?;
    assert_eq!(parts.get(0).await?, Some(Part { id: 0, size: 3 }));
    Ok(())
}
