//! Command lines that run against a store in memory.
#![allow(clippy::unwrap_used, clippy::panic)]

mod inspection;
mod ordinary_files;
mod series;
mod tables;

use clap::Parser;
use serde_json::Value as Json;

use super::kv::read::LeaseSource;
use super::*;
use crate::output::tests::Captured;

struct Shell {
    store: Arc<MemoryStore>,
    dir: tempfile::TempDir,
}

impl Shell {
    fn new() -> Self {
        Self { store: Arc::new(MemoryStore::new()), dir: tempfile::tempdir().unwrap() }
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.dir.path().join(name), content).unwrap();
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(name)).unwrap()
    }

    /// Returns the output and the remarks. `~` stands for the directory of the files.
    async fn run(&self, line: &str) -> Result<(String, String), CliError> {
        let words = line
            .split_whitespace()
            .map(|word| word.replace('~', self.dir.path().to_str().unwrap()));
        let cli = Cli::try_parse_from(["aspen".to_owned()].into_iter().chain(words));
        let cli = cli.map_err(|error| CliError::Invalid(error.to_string()))?;
        let (printed, remarks) = (Captured::default(), Captured::default());
        let out = &mut Output::new(cli.global.json, Box::new(printed.clone()))
            .with_format(cli.format.0.unwrap_or_default())
            .with_remarks(Box::new(remarks.clone()));
        let (store, space) = (self.store.clone(), &cli.namespace()?);
        let coordinator = aspen_layers::coordination::Coordinator::new(store.clone());
        let command: LocalBoxFuture<'_, _> = match cli.command {
            Command::Kv { command, .. } => Box::pin(kv::run(
                &*self.store,
                None,
                LeaseSource::Group(&*self.store),
                command,
                out,
            )),
            Command::Doc(args) => Box::pin(doc::run(store, space, args, out)),
            Command::Index(args) => Box::pin(index::run(store, space, args, out)),
            Command::Import(args) => Box::pin(import::run(store, None, space, *args, out)),
            Command::Export(args) => Box::pin(export::run(&self.store, space, args, out)),
            Command::Ts(args) => Box::pin(ts::run(store, space, args, out)),
            Command::Queue(args) => Box::pin(queue::run(store, space, args, out)),
            Command::Table(args) => Box::pin(table::run(store, space, args, out)),
            Command::Operations => Box::pin(operations::run(store, space, out)),
            Command::Locks => Box::pin(contenders::list(&coordinator, contenders::LOCKS, out)),
            Command::Elections => {
                Box::pin(contenders::list(&coordinator, contenders::ELECTIONS, out))
            }
            other => panic!("{other:?} needs a cluster"),
        };
        command.await.map(|()| (printed.text(), remarks.text()))
    }

    async fn ok(&self, line: &str) -> String {
        self.run(line).await.expect(line).0
    }

    async fn fails(&self, line: &str, expected: &str) {
        let message = self.run(line).await.expect_err(expected).to_string();
        assert!(message.contains(expected), "{message}");
    }

    /// Returns one column of a command's rows, as an array.
    async fn column(&self, line: &str, name: &str) -> Json {
        let text = self.ok(&format!("{line} --format jsonl")).await;
        text.lines().map(|line| serde_json::from_str::<Json>(line).unwrap()[name].take()).collect()
    }
}
