//! Benchmark of an embedded node with one caller, beside SQLite with the same rows and durability.
//! Both take turns; the table has the medians of the turns.
//!
//! `cargo run --release -p aspen-db --example embedded_speed -- [KEYS] [DIRECTORY] [ROW]`

use std::hint::black_box;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aspen_core::{Key, KeyRange, KeyValueStore, ScanRequest, Value, WriteCommand, runtime};
use aspen_db::Aspen;
use aspen_layers::document::{
    Collection, CollectionOptions, Collections, DocumentId, DocumentIndex,
};
use aspen_layers::query::field;
use aspen_node::NodeBuilder;
use aspen_txn::Database;
use futures_util::TryStreamExt;
use rusqlite::{Connection, params};
use serde_json::{Value as Json, json};

/// The allocator of the programs of Aspen.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const VALUE: [u8; 256] = [b'v'; 256];
const HOT_KEYS: u64 = 1_000;
const PAGE: u64 = 100;
const TURNS: usize = 7;
const TURN: Duration = Duration::from_millis(300);

/// How long each system runs a row before it is measured.
const WARM_UP: Duration = Duration::from_secs(1);

/// The time for what was loaded to reach the database.
const REST: Duration = Duration::from_secs(7);

struct Comparison {
    store: Arc<dyn KeyValueStore>,
    /// The same node through this crate.
    db: Aspen,
    sqlite: Connection,
    keys: u64,
    /// Only rows whose name has this are measured.
    wanted: String,
}

#[tokio::main]
async fn main() -> Outcome {
    let mut arguments = std::env::args().skip(1);
    let keys = arguments.next().map_or(Ok(200_000), |count| count.parse::<u64>())?;
    let keys = keys.max(1).next_multiple_of(HOT_KEYS);
    let dir = arguments.next().map_or_else(std::env::temp_dir, PathBuf::from);
    let dir = dir.join(format!("aspen-speed-{}", std::process::id()));
    let node = NodeBuilder::new(1, &dir).cookie("an example's secret").bootstrap().start().await?;
    node.wait_until_serving(Duration::from_secs(30)).await?;
    let (sqlite, wanted) = (open_sqlite(&dir)?, arguments.next().unwrap_or_default());
    let db = Aspen::from(node.client());
    let measured = Comparison { store: node.store(), db, sqlite, keys, wanted }.run().await;
    node.shutdown().await;
    std::fs::remove_dir_all(&dir)?;
    measured
}

fn open_sqlite(dir: &Path) -> Outcome<Connection> {
    let sqlite = Connection::open(dir.join("sqlite.db"))?;
    sqlite.execute_batch(
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;
         CREATE TABLE kv (key TEXT PRIMARY KEY, value BLOB) WITHOUT ROWID;
         CREATE TABLE documents (id TEXT PRIMARY KEY, body TEXT) WITHOUT ROWID;
         CREATE INDEX by_city ON documents (body ->> '$.city');",
    )?;
    Ok(sqlite)
}

fn name(number: u64) -> String {
    format!("key/{number:012}")
}

fn expect(wanted: u64, found: usize) -> Outcome {
    if found as u64 == wanted { Ok(()) } else { Err(format!("{found} of {wanted} found").into()) }
}

/// The microseconds of one request, each for a random number below `end`.
async fn turn(
    time: Duration,
    end: u64,
    request: &mut impl AsyncFnMut(u64) -> Outcome,
) -> Outcome<f64> {
    let (began, mut count) = (runtime::now(), 0);
    while count % 16 != 0 || runtime::elapsed(began) < time {
        request(runtime::random_u64() % end).await?;
        count += 1;
    }
    Ok(runtime::elapsed(began).as_secs_f64() * 1e6 / f64::from(count))
}

impl Comparison {
    async fn run(self) -> Outcome {
        println!("{:16} {:>10} {:>10} {:>6}", "row", "Aspen µs", "SQLite µs", "ratio");
        self.load_keys().await?;
        self.gets("get, any key", self.keys).await?;
        self.gets("get, hot keys", HOT_KEYS).await?;
        self.facade_gets().await?;
        self.scans().await?;
        self.sets().await?;
        self.pages().await
    }

    async fn row(
        &self,
        row: &str,
        end: u64,
        mut aspen: impl AsyncFnMut(u64) -> Outcome,
        mut sqlite: impl AsyncFnMut(u64) -> Outcome,
    ) -> Outcome {
        if !row.contains(&self.wanted) {
            return Ok(());
        }
        turn(WARM_UP, end, &mut aspen).await?;
        turn(WARM_UP, end, &mut sqlite).await?;
        let mut turns = [[0.0; 3]; TURNS];
        for figures in &mut turns {
            let (ours, theirs) =
                (turn(TURN, end, &mut aspen).await?, turn(TURN, end, &mut sqlite).await?);
            *figures = [ours, theirs, ours / theirs];
        }
        let [ours, theirs, ratio] = [0, 1, 2].map(|column| {
            turns.sort_by(|one, other| one[column].total_cmp(&other[column]));
            turns[TURNS / 2][column]
        });
        // The turns are now sorted by their ratio.
        let (least, most) = (turns[0][2], turns[TURNS - 1][2]);
        println!("{row:16} {ours:>10.2} {theirs:>10.2} {ratio:>6.2} ({least:.2}-{most:.2})");
        Ok(())
    }

    async fn load_keys(&self) -> Outcome {
        let transaction = self.sqlite.unchecked_transaction()?;
        let mut insert = self.sqlite.prepare("INSERT INTO kv VALUES (?, ?)")?;
        for batch in 0..self.keys / HOT_KEYS {
            let mut pairs = Vec::new();
            for key in (batch * HOT_KEYS..(batch + 1) * HOT_KEYS).map(name) {
                insert.execute(params![key, VALUE])?;
                pairs.push((Key::new(key)?, Value::new(VALUE.to_vec())?));
            }
            self.store.write(WriteCommand::SetMulti { pairs }).await?;
        }
        transaction.commit()?;
        runtime::sleep(REST).await;
        Ok(())
    }

    /// Gets of so many keys, which are spread over all.
    async fn gets(&self, row: &str, keys: u64) -> Outcome {
        let key = |number| name(number * (self.keys / keys));
        let mut select = self.sqlite.prepare("SELECT value FROM kv WHERE key = ?")?;
        let aspen =
            async |number| expect(1, self.store.get(Key::new(key(number))?).await?.iter().len());
        let sqlite = async |number| {
            black_box(select.query_row([key(number)], |row| row.get::<_, Vec<u8>>(0))?);
            Ok(())
        };
        self.row(row, keys, aspen, sqlite).await
    }

    /// Compares `Aspen::get` with `Node::store()`, which takes SQLite's column.
    async fn facade_gets(&self) -> Outcome {
        let key = |number| name(number * (self.keys / HOT_KEYS));
        let facade = async |number| expect(1, self.db.get(key(number)).await?.iter().len());
        let store =
            async |number| expect(1, self.store.get(Key::new(key(number))?).await?.iter().len());
        self.row("facade / store", HOT_KEYS, facade, store).await
    }

    async fn scans(&self) -> Outcome {
        let mut select = self
            .sqlite
            .prepare("SELECT key, value FROM kv WHERE key >= ? ORDER BY key LIMIT 100")?;
        let aspen = async |first| {
            let request = ScanRequest::new(KeyRange::from_key(name(first)));
            expect(
                PAGE,
                self.store.scan(ScanRequest { limit: PAGE as u32, ..request }).await?.entries.len(),
            )
        };
        let sqlite = async |first| {
            let rows = select.query_map([name(first)], |row| row.try_into())?;
            expect(PAGE, rows.collect::<Result<Vec<(String, Vec<u8>)>, _>>()?.len())
        };
        self.row("scan of 100", self.keys - PAGE, aspen, sqlite).await
    }

    async fn sets(&self) -> Outcome {
        // SQLite writes nothing for a value that stays the same.
        let value = || runtime::random_bytes::<8>().repeat(VALUE.len() / 8);
        let mut replace = self.sqlite.prepare("REPLACE INTO kv VALUES (?, ?)")?;
        let aspen = async |number| {
            self.store.set(Key::new(name(number))?, Value::new(value())?).await?;
            Ok(())
        };
        let sqlite = async |number| expect(1, replace.execute(params![name(number), value()])?);
        self.row("durable set", self.keys, aspen, sqlite).await
    }

    /// A page of documents has the same city.
    fn city(&self, number: u64) -> String {
        format!("city {}", number % (self.keys / PAGE))
    }

    fn person(&self, number: u64) -> Json {
        let note = format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15)).repeat(6);
        json!({"name": name(number), "city": self.city(number), "age": number % 100, "note": note})
    }

    async fn load_documents(&self) -> Outcome<Collection> {
        let database = Database::new(self.store.clone());
        let options =
            CollectionOptions::default().index(DocumentIndex::new("by_city").field("city"));
        let people = Collections::default().create(&database, ["people"], options).await?;
        let transaction = self.sqlite.unchecked_transaction()?;
        let mut insert = self.sqlite.prepare("INSERT INTO documents VALUES (?, ?)")?;
        for batch in 0..self.keys / HOT_KEYS {
            let mut documents = Vec::new();
            for number in batch * HOT_KEYS..(batch + 1) * HOT_KEYS {
                let (id, person) = (format!("{number:012}"), self.person(number));
                insert.execute(params![id, person.to_string()])?;
                documents.push((DocumentId::new(id)?, person));
            }
            database.run(async |tx| people.insert_many(&tx, &documents).await).await?;
        }
        transaction.commit()?;
        people.analyze_index("by_city").await?;
        runtime::sleep(REST).await;
        Ok(people)
    }

    async fn pages(&self) -> Outcome {
        const ROW: &str = "indexed page";
        if !ROW.contains(&self.wanted) {
            return Ok(());
        }
        let people = self.load_documents().await?;
        let mut select =
            self.sqlite.prepare("SELECT id, body FROM documents WHERE body ->> '$.city' = ?")?;
        let aspen = async |number| {
            let found = people
                .find(&people.database().begin(), field("city").eq(self.city(number)))
                .await?;
            expect(PAGE, found.try_collect::<Vec<_>>().await?.len())
        };
        let sqlite = async |number| {
            let rows = select.query_map([self.city(number)], |row| row.try_into())?;
            expect(PAGE, rows.collect::<Result<Vec<(String, String)>, _>>()?.len())
        };
        self.row(ROW, self.keys, aspen, sqlite).await
    }
}
