#![allow(clippy::unwrap_used, clippy::panic)]

use std::sync::Arc;

use aspen_core::MemoryStore;
use aspen_layers::document::{CollectionOptions, Collections};
use clap::Parser;

use super::*;
use crate::args::document::DocCommand;
use crate::args::{Cli, Command};
use crate::output::tests::Captured;

/// Runs `doc find` over three documents; answers what it printed and its remarks.
async fn found(line: &str) -> (String, String) {
    let database = Database::new(Arc::new(MemoryStore::new()));
    let options = CollectionOptions::default();
    let documents = Collections::default().create(&database, ["users"], options).await.unwrap();
    let add = async |tx| {
        for id in ["a", "b", "c"] {
            documents.insert(&tx, &DocumentId::new(id)?, &json!({"name": id})).await?;
        }
        Ok::<_, DocumentError>(())
    };
    database.run(add).await.unwrap();
    let words = ["aspen", "doc", "find", "users"].into_iter().chain(line.split_whitespace());
    let cli = Cli::try_parse_from(words).unwrap();
    let Command::Doc(DocCommand::Find(args)) = cli.command else { panic!("the line finds") };
    let (sink, remarks) = (Captured::default(), Captured::default());
    let output = Output::new(cli.global.json, Box::new(sink.clone()));
    find(&database, &Default::default(), args, &mut output.with_remarks(Box::new(remarks.clone())))
        .await
        .unwrap();
    (sink.text(), remarks.text())
}

#[tokio::test]
async fn documents_that_are_not_shown_are_told() {
    for line in ["--ids-only", "--ids-only --json", "--json", "--fields name --json"] {
        let (shown, told) = found(&format!("{line} --limit 2")).await;
        assert_eq!(shown.lines().count(), 2, "{line}");
        assert!(told.contains("there are more documents; use --all"), "{line}: {told}");
        for all in ["--limit 3", "--all"] {
            let (shown, told) = found(&format!("{line} {all}")).await;
            assert_eq!((shown.lines().count(), told.as_str()), (3, ""), "{line} {all}");
        }
    }
}

#[tokio::test]
async fn both_spellings_of_a_descending_order_are_obeyed() {
    for order in ["-name", "name:desc"] {
        assert_eq!(found(&format!("--ids-only --order-by={order}")).await.0, "c\nb\na\n");
    }
}
