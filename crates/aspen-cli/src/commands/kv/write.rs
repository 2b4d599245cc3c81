//! The commands of `aspen kv` that write.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

use aspen_client::txn::Database;
use aspen_core::expiry::Expiry;
use aspen_core::number;
use aspen_core::{
    AtomicOperation, Compare, Key, KeyRange, KeyValueStore, Operation, OperationResult, Revision,
    Transaction, TransactionOutcome, WriteCommand,
};
use aspen_layers::{Deleted, Namespace, PlainDeletion, PlainWrites};
use aspen_text::Dialect;
use serde_json::json;

use super::outcome::{print_branch, with_revision};
use super::read::LeaseSource;
use super::value::value_from;
use crate::args::kv::{CasArgs, DelArgs, ExpireArgs, SetArgs};
use crate::commands::input;
use crate::exit::CliError;
use crate::output::Output;
use crate::removal::check_removal;
use crate::text;

pub(crate) async fn set(
    store: &dyn KeyValueStore,
    args: SetArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let key = args.encoding.key(&args.key)?;
    PlainWrites::check_keys(store, [&key]).await?;
    let value = match (&args.file, &args.value) {
        (Some(path), _) => value_from(path)?,
        (None, Some(value)) if value == "-" => value_from(Path::new("-"))?,
        (None, value) => input::value(value.as_deref().unwrap_or_default().as_bytes())?,
    };
    let absent = args.if_absent.then(|| Compare::mod_revision(key.clone(), Revision::ZERO));
    let keep = args.keep_ttl.then_some(Expiry::Keep);
    let success = match args.ttl.map(Expiry::After).or(args.expires_at).or(keep) {
        Some(expiry) => expiry.put(key, value)?,
        None => vec![Operation::Put { key, value, lease: args.lease }],
    };
    let compares = absent.into_iter().collect();
    let transaction = Transaction { compares, success, ..Transaction::default() };
    let outcome = store.write(WriteCommand::Transaction(transaction)).await?;
    if outcome.succeeded { print_done(&outcome, output) } else { print_branch(&outcome, output) }
}

pub(crate) async fn expire(
    store: LeaseSource<'_>,
    args: ExpireArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let LeaseSource::Cluster(client) = store else {
        return Err(CliError::Invalid(
            "keys of the etcd keyspace expire only by leases".to_owned(),
        ));
    };
    let key = args.encoding.key(&args.key)?;
    PlainWrites::check_keys(client, [&key]).await?;
    let expiry = args.ttl.map(Expiry::After).or(args.expires_at).unwrap_or(Expiry::Never);
    if !Database::new(Arc::new(client.clone())).expire(&key, expiry).await? {
        output.remark(format!("key not found: {}", text::excerpt(key.as_bytes(), 200)));
        return Err(CliError::Negative);
    }
    if output.is_json() { output.json(&json!({"succeeded": true})) } else { output.line("ok") }
}

pub(crate) async fn incr(
    store: &dyn KeyValueStore,
    key: Key,
    by: i64,
    output: &mut Output,
) -> Result<(), CliError> {
    PlainWrites::check_keys(store, [&key]).await?;
    let operation = AtomicOperation::Add(input::value(&by.to_le_bytes())?);
    let success = vec![Operation::Atomic { key: key.clone(), operation }, Operation::Get { key }];
    let outcome =
        crate::txn::write(store, Transaction { success, ..Transaction::default() }).await?;
    let number = match outcome.results.last() {
        Some(OperationResult::Get(Some(entry))) => number::number(entry.value.as_bytes()),
        _ => None,
    };
    let unknown = || CliError::Failed("the key was changed, but is not a number now".to_owned());
    let number = number.ok_or_else(unknown)?;
    if !output.is_json() {
        return output.line(number);
    }
    let number = i64::try_from(number).map_or_else(|_| json!(number.to_string()), Into::into);
    output.json(&json!({"number": number, "revision": text::revision(outcome.revision)}))
}

pub(crate) async fn del(
    store: &dyn KeyValueStore,
    namespace: Option<&Namespace>,
    args: DelArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    if args.all && namespace.is_some_and(|namespace| !namespace.join("").is_empty()) {
        return Err(CliError::Invalid(
            "nothing was deleted, because --all would delete every namespace; pass the namespace \
             as --prefix, or drop --namespace and ASPEN_NAMESPACE"
                .to_owned(),
        ));
    }
    let Deleted { count: deleted, revision } = match (deletion(&args)?, namespace) {
        (WriteCommand::DeleteMulti { keys }, _) => {
            PlainWrites::check_keys(store, &keys).await?;
            Deleted::from(&store.write(WriteCommand::DeleteMulti { keys }).await?)
        }
        (WriteCommand::DeleteRange { range }, Some(namespace)) if !args.all => {
            let command = PlainDeletion::new(namespace, range)?.command(store).await?;
            Deleted::in_batches(store, command).await?
        }
        (command, _) => Deleted::in_batches(store, command).await?,
    };
    match output.is_json() {
        true => output.json(&json!({"deleted": deleted, "revision": text::revision(revision)})),
        false => output.line(format!("{deleted} deleted")),
    }
}

fn deletion(args: &DelArgs) -> Result<WriteCommand, CliError> {
    let bytes = |typed: &OsString| args.encoding.bytes(typed);
    if args.all {
        return Ok(WriteCommand::DeleteRange { range: KeyRange::all() });
    }
    let range = match (&args.prefix, args.range.as_deref()) {
        (Some(prefix), _) => KeyRange::prefix(bytes(prefix)?),
        (None, Some([from, to])) => KeyRange::half_open(bytes(from)?, bytes(to)?),
        (None, _) => {
            return Ok(WriteCommand::DeleteMulti { keys: args.encoding.keys(&args.keys)? });
        }
    };
    check_removal(&range).map_err(CliError::Invalid)?;
    Ok(WriteCommand::DeleteRange { range })
}

pub(crate) async fn cas(
    store: &dyn KeyValueStore,
    args: CasArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let key = args.encoding.key(&args.key)?;
    PlainWrites::check_keys(store, [&key]).await?;
    let expected = args.expect.as_ref().map(|text| input::value(text.as_bytes())).transpose()?;
    let value = input::value(args.new.as_bytes())?;
    let command = match expected {
        Some(expected) => WriteCommand::Transaction(Transaction::swap(key, expected, value)),
        None => WriteCommand::CompareAndSwap { key, expected: None, value },
    };
    let mut outcome = store.write(command).await?;
    // A swap takes two steps, of which the last has its result.
    outcome.results = outcome.results.pop().into_iter().collect();
    print_branch(&outcome, output)
}

fn print_done(outcome: &TransactionOutcome, output: &mut Output) -> Result<(), CliError> {
    match output.is_json() {
        true => output.json(&Dialect::Cli.outcome(outcome)),
        false => output.line(with_revision("ok", outcome)),
    }
}
