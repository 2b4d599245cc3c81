//! Enums, whose fields and variants serde partly hides.

use super::*;

#[derive(Serialize, Deserialize)]
struct Common {
    price: Decimal,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "by")]
enum Payment {
    Card { amount: Decimal },
}

#[derive(Debug, Serialize, Deserialize)]
enum Priority {
    Low,
    #[serde(alias = "Urgent")]
    High,
}

#[derive(Debug, Serialize, Deserialize, DocumentType)]
struct Sale {
    #[document(id)]
    id: u8,
    payment: Payment,
}

#[derive(Debug, Serialize, Deserialize, DocumentType)]
struct Ticket {
    #[document(index)]
    priority: Priority,
}

#[tokio::test]
async fn what_a_type_does_not_show_is_declared_or_refused() -> Result<()> {
    let db = Aspen::memory().await?;
    let sales = db.collection::<Sale>("sales").await?;
    for (id, cents) in [(1, 950), (2, 10_000)] {
        let payment = Payment::Card { amount: Decimal::new(cents, 2) };
        sales.insert(&Sale { id, payment }).await?;
    }
    let (large, high) = (field("payment.amount").gt(10), field("priority").eq("High"));
    assert_eq!(sales.count(field("payment.by").eq("Card")).await?, 2);
    assert_refused(sales.count(large.clone()).await, "declare the field's kind");
    sales.set_kinds(&[("payment.amount", Some(aspen_db::document::FieldKind::Decimal))]).await?;
    assert_eq!(sales.count(large).await?, 1);

    let tickets = db.collection::<Ticket>("tickets").await?;
    tickets.insert(&Ticket { priority: Priority::Low }).await?;
    assert_eq!(tickets.count(high.clone()).await?, 0);
    put(tickets.raw(), "older", json!({"priority": "Urgent"})).await?;
    assert_eq!(tickets.count(high).await?, 1);
    Ok(())
}

#[tokio::test]
async fn a_filter_sees_the_defaults_and_aliases_inside_a_tagged_enum() -> Result<()> {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "by")]
    enum Paid {
        Card {
            #[serde(default, alias = "bonus")]
            tip: u32,
        },
        Cash,
    }

    #[derive(Serialize, Deserialize, DocumentType)]
    #[document(index(name = "once", fields("paid.tip", "@id"), unique))]
    struct Bill {
        paid: Paid,
    }

    let db = Aspen::memory().await?;
    let bills = db.collection::<Bill>("bills").await?;
    for (id, paid) in [
        ("a", json!({"by": "Card"})),
        ("b", json!({"by": "Card", "bonus": 2})),
        ("c", json!({"by": "Card", "tip": 0})),
        ("d", json!({"by": "Cash"})),
    ] {
        put(bills.raw(), id, json!({"paid": paid})).await?;
    }
    bills.raw().create_index(DocumentIndex::new("by_tip").field("paid.tip"), drop).await?;
    for (condition, expected) in [("= 0", 2), ("!= 0", 2), ("> 1", 1), ("is null", 1)] {
        let filter = filter(&format!("paid.tip {condition}"))?;
        assert_eq!(bills.count(filter.clone()).await?, expected, "{condition}");
        assert_eq!(
            bills.using_index("by_tip").count(filter.clone()).await?,
            expected,
            "{condition}"
        );
        assert_eq!(bills.using_index("once").count(filter).await?, expected, "{condition}");
    }
    bills.bulk(filter("paid.tip != 0")?).delete().await?;
    assert_eq!(ids(bills.raw(), Predicate::Everything).await?, "ac");
    Ok(())
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum Event {
    Started {
        at: Timestamp,
        priority: Priority,
        by: Common,
    },
    Stopped {
        #[serde(default)]
        code: u8,
        #[serde(skip_serializing_if = "Option::is_none", alias = "why")]
        reason: Option<Json>,
    },
    Reset,
}

#[tokio::test]
async fn a_misspelt_name_inside_an_enum_changes_nothing() -> Result<()> {
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Contact {
        Mail { mail: String },
        Phone { phone: String },
    }

    #[derive(Serialize, Deserialize, DocumentType)]
    struct Log {
        events: Vec<Event>,
        last: Event,
        #[serde(default)]
        retries: u8,
        contact: Option<Contact>,
        outcome: Option<std::result::Result<Common, u8>>,
    }

    let db = Aspen::memory().await?;
    let logs = db.collection::<Log>("logs").await?;
    for (id, contact) in [("a", json!({"mail": "m"})), ("b", json!({"phone": "p"}))] {
        put(logs.raw(), id, json!({"events": [], "last": {"type": "reset"}, "contact": contact}))
            .await?;
    }
    for name in ["last.at", "last.by", "last.code", "last.reason", "events[*].code"] {
        assert_eq!(logs.count(field(name).is_null()).await?, 2, "{name}");
    }
    assert_eq!(logs.count(field("retries").eq(0)).await?, 2);
    assert_refused(logs.count(field("retries").eq("0")).await, "it holds numbers");
    for name in ["last.cod", "events.cod", "outcome.Okay.price"] {
        assert_refused(logs.count(field(name).eq(1)).await, "has no field");
    }
    assert_refused(logs.count(field("last.type").eq("rest")).await, "one of");
    assert_eq!(
        logs.count(field("last.type").eq("reset") & field("outcome.Err").is_null()).await?,
        2
    );
    let patch = aspen_db::document::Patch::merge(json!({"last": {"cod": 1}}));
    assert_refused(logs.patch("a", &patch).await, "has no field");
    for name in ["last.by.prize", "contact.mial"] {
        assert_refused(logs.bulk(!field(name).eq("m")).delete().await, "no document has a field");
    }
    logs.bulk(!field("contact.mail").eq("m")).delete().await?;
    assert_eq!(ids(logs.raw(), Predicate::Everything).await?, "a");
    Ok(())
}

#[tokio::test]
async fn flattened_and_adjacently_tagged_enums_show_their_defaults() -> Result<()> {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "t", content = "c")]
    enum Size {
        Exact {
            width: u8,
            #[serde(default)]
            margin: u8,
        },
        Any,
    }

    #[derive(Serialize, Deserialize, DocumentType)]
    struct Entry {
        #[serde(flatten)]
        event: Event,
        size: Size,
        #[serde(default)]
        retries: u8,
    }

    let db = Aspen::memory().await?;
    let entries = db.collection::<Entry>("entries").await?;
    let exact = json!({"t": "Exact", "c": {"width": 1}});
    put(entries.raw(), "a", json!({"type": "stopped", "size": exact})).await?;
    put(entries.raw(), "b", json!({"type": "reset", "size": {"t": "Any"}})).await?;
    for (name, expected) in [("code", 1), ("size.c.margin", 1), ("retries", 2)] {
        assert_eq!(entries.count(field(name).eq(0)).await?, expected, "{name}");
    }
    assert_refused(entries.count(!field("cod").eq(0)).await, "has no field");
    let codes = db.sql("SELECT code FROM entries ORDER BY _id").await?;
    assert_eq!(codes.deserialize::<Option<u8>>()?, [Some(0), None]);
    Ok(())
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "is")]
enum Origin {
    Known,
    #[serde(other)]
    Unknown,
}

#[tokio::test]
async fn the_variants_of_every_form_of_enum_are_checked() -> Result<()> {
    #[derive(Serialize, Deserialize)]
    enum Work {
        Idle,
        #[serde(alias = "Working")]
        Busy {
            jobs: u8,
        },
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "t", content = "c")]
    enum Note {
        Count(u8),
        #[serde(alias = "Words")]
        Text(String),
    }

    #[derive(Serialize, Deserialize)]
    #[serde(tag = "level")]
    enum Wrapped {
        Info(Event),
    }

    #[derive(Serialize, Deserialize, DocumentType)]
    struct Worker {
        work: Work,
        note: Note,
        origin: Origin,
        log: Wrapped,
    }

    let db = Aspen::memory().await?;
    let workers = db.collection::<Worker>("workers").await?;
    let stored = json!({
        "work": {"Working": {"jobs": 3}},
        "note": {"t": "Words", "c": "a"},
        "origin": {"is": "Known"},
        "log": {"level": "Info", "type": "stopped"},
    });
    put(workers.raw(), "a", stored).await?;
    for condition in [
        "work.Busy.jobs = 3",
        r#"work != "Idle""#,
        "log.code = 0",
        "log.at is null",
        r#"note.t = "Text""#,
    ] {
        assert_eq!(workers.count(filter(condition)?).await?, 1, "{condition}");
    }
    for (condition, cause) in [
        (r#"work != "Idel""#, "one of"),
        (r#"log.level != "info""#, "one of"),
        ("log.cod = 0", "has no field"),
    ] {
        assert_refused(workers.count(filter(condition)?).await, cause);
    }
    Ok(())
}

#[tokio::test]
async fn indexes_and_sql_read_an_alias_as_its_variant() -> Result<()> {
    #[derive(Serialize, Deserialize, DocumentType)]
    #[document(index(name = "once", fields(owner, priority), unique))]
    struct Task {
        owner: u8,
        #[document(index)]
        priority: Priority,
        last: Option<Event>,
    }

    let db = Aspen::memory().await?;
    let stored = db.raw_collection("tasks", CollectionOptions::default()).await?;
    let at = Timestamp::UNIX_EPOCH;
    let last = json!({"type": "started", "at": at, "priority": "Urgent", "by": {"price": "1"}});
    put(&stored, "a", json!({"owner": 1, "priority": "Urgent", "last": last})).await?;
    for owner in 0..200 {
        put(&stored, owner, json!({"owner": owner, "priority": "Low"})).await?;
    }
    let tasks = db.collection::<Task>("tasks").await?;
    let same = Task { owner: 1, priority: Priority::High, last: None };
    assert_eq!(tasks.insert(&same).await.unwrap_err().kind(), ErrorKind::Conflict);

    assert_eq!(tasks.count(field("last.priority").eq("High")).await?, 1);
    stored.create_index(DocumentIndex::new("inner").field("last.priority"), drop).await?;
    for (index, condition) in [
        ("by_priority", r#"priority = "High""#),
        ("by_priority", r#"priority < "Low""#),
        ("once", r#"owner = 1 and priority = "High""#),
        ("inner", r#"last.priority = "High""#),
    ] {
        assert_eq!(tasks.using_index(index).count(filter(condition)?).await?, 1, "{condition}");
    }
    assert_eq!(ids(&stored, filter(r#"owner = 1 and priority = "Urgent""#)?).await?, "a");
    for rest in [
        "WHERE priority = 'High'",
        "WHERE priority != 'Low'",
        "WHERE owner = 1 AND priority = 'High'",
        "ORDER BY priority LIMIT 1",
    ] {
        let found = db.sql(format!("SELECT _id || priority FROM tasks {rest}")).await?;
        assert_eq!(found.deserialize::<String>()?, ["aHigh"], "{rest}");
    }
    Ok(())
}

#[tokio::test]
async fn a_unique_index_sees_the_default_of_a_variant() -> Result<()> {
    #[derive(Serialize, Deserialize, DocumentType)]
    #[document(index(name = "once", fields("last.code"), unique))]
    struct Job {
        last: Event,
    }

    let db = Aspen::memory().await?;
    let jobs = db.collection::<Job>("jobs").await?;
    for (id, variant) in [("a", "stopped"), ("b", "reset"), ("c", "reset")] {
        put(jobs.raw(), id, json!({"last": {"type": variant}})).await?;
    }
    let same = Job { last: Event::Stopped { code: 0, reason: None } };
    assert_eq!(jobs.insert(&same).await.unwrap_err().kind(), ErrorKind::Conflict);
    assert_eq!(jobs.using_index("once").count(field("last.code").eq(0)).await?, 1);
    Ok(())
}

#[tokio::test]
async fn a_skipped_default_is_not_taken_for_its_alias() -> Result<()> {
    #[derive(Default, PartialEq, Serialize, Deserialize)]
    enum Stage {
        #[default]
        #[serde(alias = "New")]
        Open,
        Done,
    }

    fn is_open(stage: &Stage) -> bool {
        *stage == Stage::Open
    }

    #[derive(Default, Serialize, Deserialize)]
    struct Review {
        #[serde(default, skip_serializing_if = "is_open")]
        stage: Stage,
    }

    #[derive(Default, Serialize, Deserialize, DocumentType)]
    struct Task {
        #[serde(default, skip_serializing_if = "is_open")]
        stage: Stage,
    }

    #[derive(Default, Serialize, Deserialize, DocumentType)]
    struct Draft {
        review: Review,
    }

    let db = Aspen::memory().await?;
    let (tasks, drafts) =
        (db.collection::<Task>("tasks").await?, db.collection::<Draft>("drafts").await?);
    tasks.insert(&Task::default()).await?;
    assert_eq!(tasks.count(field("stage").eq("Open")).await?, 1);
    assert_eq!(db.sql("SELECT stage FROM tasks").await?.deserialize::<String>()?, ["Open"]);
    drafts.insert(&Draft::default()).await?;
    assert_refused(drafts.count(field("review.stage").eq("Open")).await, "lacks `review.stage`");
    Ok(())
}

#[tokio::test]
async fn an_index_finds_the_tags_that_a_type_reads_as_its_other_variant() -> Result<()> {
    #[derive(Serialize, Deserialize, DocumentType)]
    #[document(index(name = "by_origin", fields("origin.is")))]
    struct Part {
        origin: Origin,
    }

    let db = Aspen::memory().await?;
    let parts = db.collection::<Part>("parts").await?;
    for tag in ["Known", "Newer"] {
        put(parts.raw(), tag, json!({"origin": {"is": tag}})).await?;
    }
    assert_eq!(parts.using_index("by_origin").count(field("origin.is").eq("Unknown")).await?, 1);
    Ok(())
}
