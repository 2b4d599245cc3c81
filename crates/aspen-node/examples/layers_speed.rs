//! Benchmark of documents and their indexes in an embedded node, beside the bare store and beside
//! SQLite with the same documents, indexes and durability. Prints a JSON object for each
//! measurement, and a table on the standard error.
//!
//! `cargo run --release -p aspen-node --example layers_speed -- [DOCUMENTS] [DIRECTORY]`

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{Key, KeyValueStore, Value, WriteCommand, runtime};
use aspen_layers::document::{
    Collection, CollectionOptions, Collections, DocumentId, DocumentIndex,
};
use aspen_layers::query::field;
use aspen_node::NodeBuilder;
use aspen_txn::Database;
use futures_util::{StreamExt, TryStreamExt, stream};
use rusqlite::{Connection, params};
use serde_json::{Value as Json, json};

/// The allocator of the programs of Aspen.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

/// Documents in a transaction that loads, and how many such transactions are under way.
const BATCH: u64 = 500;
const LOADS_AT_ONCE: usize = 8;

/// How many documents are read at most, one by one and then so many at once.
const GETS: u64 = 20_000;
const GETS_AT_ONCE: usize = 32;

/// How many documents are written in transactions of their own, and how many of those at once.
const WRITES: u64 = 10_000;
const WRITES_AT_ONCE: usize = 32;

/// What is compared is measured in so many turns, so that both meet the same disturbances.
const TURNS: u64 = 5;

/// How long the node rests before an index is built: what was loaded is flushed by then, which
/// otherwise takes a share of the processor that has nothing to do with the index.
const REST: Duration = Duration::from_secs(10);

/// How often documents are looked for at most, and how many are found each time.
const FINDS: u64 = 500;
const FOUND: u64 = 100;

#[tokio::main]
async fn main() -> Outcome<()> {
    let mut arguments = std::env::args().skip(1);
    let documents: u64 = arguments.next().map_or(Ok(200_000), |count| count.parse())?;
    if documents < FOUND {
        return Err(format!("at least {FOUND} documents are needed").into());
    }
    let dir = arguments.next().map_or_else(std::env::temp_dir, PathBuf::from);
    let dir = dir.join(format!("aspen-speed-{}", std::process::id()));
    let node = NodeBuilder::new(1, &dir).cookie("an example's secret").bootstrap().start().await?;
    node.wait_until_serving(Duration::from_secs(30)).await?;
    let measured = measure(node.store(), documents).await;
    node.shutdown().await;
    let file = dir.join("sqlite.db");
    let compared = runtime::spawn_blocking(move || in_sqlite(&file, documents)).await?;
    std::fs::remove_dir_all(&dir)?;
    report(documents, &measured?, &compared?);
    Ok(())
}

/// A document; [`FOUND`] have the same city.
fn person(number: u64, of: u64) -> Json {
    let filling = format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15)).repeat(6);
    json!({
        "name": format!("person {number}"), "city": city(number, of), "age": number % 100,
        "note": filling,
    })
}

fn city(number: u64, of: u64) -> String {
    format!("city {}", number % (of / FOUND))
}

fn name(number: u64) -> String {
    format!("{number:012}")
}

fn any_below(end: u64) -> u64 {
    runtime::random_u64() % end
}

/// What was measured.
struct Measured {
    workload: &'static str,
    /// Documents, or look-ups.
    count: u64,
    took: Duration,
    /// Of each request.
    latencies: Vec<Duration>,
}

impl Measured {
    fn new(workload: &'static str, count: u64, took: Duration, latencies: Vec<Duration>) -> Self {
        let mut measured = Self { workload, count, took, latencies };
        measured.latencies.sort_unstable();
        measured
    }

    /// With what another turn measured.
    fn and(mut self, other: Self) -> Self {
        self.latencies.extend(other.latencies);
        let (count, took) = (self.count + other.count, self.took + other.took);
        Self::new(self.workload, count, took, self.latencies)
    }

    fn per_s(&self) -> f64 {
        self.count as f64 / self.took.as_secs_f64()
    }

    fn micros(&self, percent: usize) -> u128 {
        let at = self.latencies.len() * percent / 100;
        self.latencies.get(at).map_or(0, Duration::as_micros)
    }
}

/// Makes so many requests, some at once, each of which is about `of_each` documents or look-ups.
async fn requests<F: Future<Output = Outcome<()>>>(
    workload: &'static str,
    (count, of_each, at_once): (u64, u64, usize),
    request: impl Fn(u64) -> F,
) -> Outcome<Measured> {
    let started = runtime::now();
    let timed = stream::iter(0..count).map(|number| {
        let request = request(number);
        async move {
            let started = runtime::now();
            request.await?;
            Ok::<_, Box<dyn std::error::Error>>(runtime::elapsed(started))
        }
    });
    let latencies = timed.buffer_unordered(at_once).try_collect().await?;
    Ok(Measured::new(workload, count * of_each, runtime::elapsed(started), latencies))
}

/// Measures one and the other, turn by turn.
async fn in_turns(
    one: impl AsyncFn() -> Outcome<Measured>,
    other: impl AsyncFn() -> Outcome<Measured>,
) -> Outcome<[Measured; 2]> {
    let (mut of_one, mut of_other) = (one().await?, other().await?);
    for _ in 1..TURNS {
        of_one = of_one.and(one().await?);
        of_other = of_other.and(other().await?);
    }
    Ok([of_one, of_other])
}

async fn measure(store: Arc<dyn KeyValueStore>, documents: u64) -> Outcome<Vec<Measured>> {
    let database = Database::new(store.clone());
    let create =
        async |name: &str, options| Collections::default().create(&database, [name], options).await;
    let raw = load_raw(&store, documents).await?;
    let plain = create("plain", CollectionOptions::default()).await?;
    let load_plain = load("load", &plain, documents).await?;
    let indexes = || {
        let by_city = DocumentIndex::new("by_city").field("city");
        CollectionOptions::default().index(by_city).index(by_age())
    };
    let indexed = create("indexed", indexes()).await?;
    let load_indexed = load("load-indexed", &indexed, documents).await?;

    let other = create("other", CollectionOptions::default()).await?;
    plain.add_index(by_age()).await?;
    runtime::sleep(REST).await;
    let started = runtime::now();
    plain.build_index("by_age", |_| ()).await?;
    let build = Measured::new("index-build", documents, runtime::elapsed(started), Vec::new());

    let mut measured = vec![raw, load_plain, load_indexed, build];
    let shape = (WRITES / TURNS, 1, WRITES_AT_ONCE);
    measured.extend(
        in_turns(
            || requests("write", shape, |_| write(&other, documents)),
            || requests("write-indexed", shape, |_| write(&indexed, documents)),
        )
        .await?,
    );
    for (at_once, names) in [(1, ["get-raw", "get"]), (GETS_AT_ONCE, ["get-raw-32", "get-32"])] {
        let shape = (GETS.min(documents) / TURNS, 1, at_once);
        let raw = || requests(names[0], shape, |_| get_raw(&store, any_below(documents)));
        let whole = |_| get(&database, &indexed, any_below(documents));
        measured.extend(in_turns(raw, || requests(names[1], shape, whole)).await?);
    }
    indexed.analyze_index("by_city").await?;
    let of_a_city = |_| find(&database, &indexed, city(any_below(documents), documents));
    measured.push(requests("find", (FINDS.min(documents / FOUND), 1, 1), of_a_city).await?);
    Ok(measured)
}

fn by_age() -> DocumentIndex {
    DocumentIndex::new("by_age").field("age").field("name")
}

/// The numbers of the documents in a batch.
fn batch(number: u64, documents: u64) -> std::ops::Range<u64> {
    number * BATCH..documents.min((number + 1) * BATCH)
}

async fn load_raw(store: &Arc<dyn KeyValueStore>, documents: u64) -> Outcome<Measured> {
    let shape = (documents.div_ceil(BATCH), BATCH, LOADS_AT_ONCE);
    requests("load-raw", shape, async |number| {
        let pairs = batch(number, documents).map(|number| {
            let key = Key::try_from(format!("raw/{}", name(number)).as_str())?;
            Ok((key, Value::new(person(number, documents).to_string())?))
        });
        store.write(WriteCommand::SetMulti { pairs: pairs.collect::<Outcome<_>>()? }).await?;
        Ok(())
    })
    .await
}

async fn load(workload: &'static str, into: &Collection, documents: u64) -> Outcome<Measured> {
    let shape = (documents.div_ceil(BATCH), BATCH, LOADS_AT_ONCE);
    requests(workload, shape, async |number| {
        let some = batch(number, documents)
            .map(|number| Ok((DocumentId::new(name(number))?, person(number, documents))));
        let some = some.collect::<Outcome<Vec<_>>>()?;
        into.database().run(async |tx| into.insert_many(&tx, &some).await).await?;
        Ok(())
    })
    .await
}

/// Writes a document in a transaction of its own, as a new one or over an existing one.
async fn write(into: &Collection, documents: u64) -> Outcome<()> {
    let number = any_below(2 * documents);
    let (id, document) = (DocumentId::new(name(number))?, person(number, documents));
    into.database().run(async |tx| into.upsert(&tx, &id, &document).await).await?;
    Ok(())
}

async fn get_raw(store: &Arc<dyn KeyValueStore>, number: u64) -> Outcome<()> {
    let found = store.get(Key::try_from(format!("raw/{}", name(number)).as_str())?).await?;
    found.map(drop).ok_or_else(|| "a key is missing".into())
}

async fn get(database: &Database, from: &Collection, number: u64) -> Outcome<()> {
    let found = from.get(&database.begin(), &DocumentId::new(name(number))?).await?;
    found.map(drop).ok_or_else(|| "a document is missing".into())
}

async fn find(database: &Database, of: &Collection, city: String) -> Outcome<()> {
    let found = of.find(&database.begin(), field("city").eq(city)).await?;
    let found: Vec<_> = found.try_collect().await?;
    if found.len() as u64 >= FOUND { Ok(()) } else { Err("documents are missing".into()) }
}

/// The same in SQLite: each transaction is on the disk when it is done, as the node's are.
fn in_sqlite(file: &Path, documents: u64) -> rusqlite::Result<Vec<Measured>> {
    let mut connection = Connection::open(file)?;
    connection.execute_batch(
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
         CREATE TABLE documents (id TEXT PRIMARY KEY, body TEXT) WITHOUT ROWID;
         CREATE INDEX by_city ON documents (body ->> '$.city');
         CREATE INDEX by_age ON documents (body ->> '$.age', body ->> '$.name');",
    )?;
    let load = each("load-indexed", documents.div_ceil(BATCH), BATCH, |number| {
        let transaction = connection.transaction()?;
        let mut insert = transaction.prepare_cached("INSERT INTO documents VALUES (?, ?)")?;
        for number in batch(number, documents) {
            insert.execute(params![name(number), person(number, documents).to_string()])?;
        }
        drop(insert);
        transaction.commit()
    })?;
    let mut get = connection.prepare("SELECT body FROM documents WHERE id = ?")?;
    let get = each("get", GETS.min(documents), 1, |_| {
        get.query_row([name(any_below(documents))], |row| row.get::<_, String>(0)).map(drop)
    })?;
    let find = "SELECT id, body FROM documents WHERE body ->> '$.city' = ?";
    let mut find = connection.prepare(find)?;
    let find = each("find", FINDS.min(documents / FOUND), 1, |_| {
        let mut rows = find.query([city(any_below(documents), documents)])?;
        while let Some(row) = rows.next()? {
            row.get::<_, String>(1)?;
        }
        Ok(())
    })?;
    Ok(vec![load, get, find])
}

fn each(
    workload: &'static str,
    count: u64,
    of_each: u64,
    mut request: impl FnMut(u64) -> rusqlite::Result<()>,
) -> rusqlite::Result<Measured> {
    let started = runtime::now();
    let latencies = (0..count).map(|number| {
        let started = runtime::now();
        request(number).map(|()| runtime::elapsed(started))
    });
    let latencies = latencies.collect::<rusqlite::Result<_>>()?;
    Ok(Measured::new(workload, count * of_each, runtime::elapsed(started), latencies))
}

/// Rows in the fields of `aspen bench`, then the table and how the layers compare with the store.
fn report(documents: u64, aspen: &[Measured], sqlite: &[Measured]) {
    eprintln!("{:8} {:14} {:>12} {:>10} {:>10}", "system", "workload", "per second", "p50", "p99");
    let systems = [("aspen", aspen), ("sqlite", sqlite)];
    let rows = systems.iter().flat_map(|(system, all)| all.iter().map(move |row| (system, row)));
    for (system, row) in rows {
        let (workload, per_s, p50, p99) =
            (row.workload, row.per_s(), row.micros(50), row.micros(99));
        println!(
            "{{\"system\":\"{system}\",\"workload\":\"documents-{workload}\",\"nodes\":1,\
             \"ops_per_s\":{per_s:.1},\"p50_us\":{p50},\"p99_us\":{p99},\"errors\":0,\
             \"documents\":{documents},\"embedded\":true}}",
        );
        eprintln!("{system:8} {workload:14} {per_s:>12.0} {p50:>7} µs {p99:>7} µs");
    }
    let of = |workload: &str| aspen.iter().find(|row| row.workload == workload);
    let pairs = [
        ("load", "load-indexed"),
        ("write", "write-indexed"),
        ("get-raw", "get"),
        ("get-raw-32", "get-32"),
    ];
    for (one, other) in pairs {
        let (Some(one), Some(other)) = (of(one), of(other)) else { continue };
        let rate = one.per_s() / other.per_s();
        let p50 = other.micros(50) as f64 / one.micros(50).max(1) as f64;
        let (one, other) = (one.workload, other.workload);
        eprintln!(
            "{one} is {rate:.2} times as fast as {other}, whose p50 is {p50:.2} times as long"
        );
        println!("{{\"compared\":[\"{one}\",\"{other}\"],\"rate\":{rate:.3},\"p50\":{p50:.3}}}");
    }
}
