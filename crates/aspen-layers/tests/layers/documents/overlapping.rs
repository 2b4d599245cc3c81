//! Calls that overlap in one transaction, and loops that write, compared with a serial model.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use aspen_core::{KeyRange, Value};
use aspen_layers::document::{Collection, CollectionOptions, DocumentError, DocumentIndex, Patch};
use aspen_layers::number::{add_to_key, integer_in};
use aspen_layers::query::{Query, field};
use aspen_txn::{Database, RangeQuery, Transaction};
use futures_util::future::{join_all, maybe_done, try_join_all};
use futures_util::{FutureExt, TryStreamExt};
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::json;

use super::generated::cases;
use super::support::{collection, id};
use crate::stores::{store, yielding_databases};
use crate::support::key;

/// Each names a document or a counter first. A document has a unique `email` and a `state`.
#[derive(Clone, Copy, Debug)]
enum Call {
    Insert(u8, u8),
    Upsert(u8, u8),
    Replace(u8, u8),
    SetState(u8, u8),
    Delete(u8),
    Add(u8, i64),
    Set(u8, i64),
}

/// A call, how often it yields before it begins, and after how many polls it is dropped.
type Timed = (Call, u8, Option<u8>);

#[derive(Clone, Debug)]
enum Round {
    Together(Vec<Timed>),
    /// A loop that moves each counter to a later key.
    Move,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Model {
    documents: BTreeMap<u8, (u8, u8)>,
    counters: BTreeMap<u8, i64>,
}

impl Model {
    fn apply(&mut self, call: Call) -> String {
        let exists = |name| self.documents.contains_key(&name);
        match call {
            Call::Insert(name, _) if exists(name) => "refused".to_owned(),
            Call::Replace(name, _) | Call::SetState(name, _) if !exists(name) => {
                "refused".to_owned()
            }
            Call::Insert(name, email) | Call::Upsert(name, email) | Call::Replace(name, email) => {
                if self.documents.iter().any(|(other, it)| *other != name && it.0 == email) {
                    return "refused".to_owned();
                }
                self.documents.insert(name, (email, 0)).is_none().to_string()
            }
            Call::SetState(name, state) => {
                self.documents.entry(name).and_modify(|it| it.1 = state);
                self.documents[&name].0.to_string()
            }
            Call::Delete(name) => self.documents.remove(&name).is_some().to_string(),
            Call::Add(name, delta) => {
                *self.counters.entry(name).or_default() += delta;
                self.counters[&name].to_string()
            }
            Call::Set(name, number) => {
                self.counters.insert(name, number);
                String::new()
            }
        }
    }

    /// Returns the state after each order of the calls that explains their results. A dropped patch
    /// may have been finished by the next one; any other dropped call has no effect.
    fn orders(&self, calls: &[(Call, Option<String>)]) -> Vec<Self> {
        let after = |first: usize| {
            let (mut model, mut rest) = (self.clone(), calls.to_vec());
            let (call, result) = rest.remove(first);
            let expected = model.apply(call);
            match result {
                Some(result) if result == expected => model.orders(&rest),
                None if matches!(call, Call::SetState(..)) => model.orders(&rest),
                _ => Vec::new(),
            }
        };
        let is_complete = calls.iter().all(|(_, result)| result.is_none());
        (0..calls.len()).flat_map(after).chain(is_complete.then(|| self.clone())).collect()
    }
}

fn rounds() -> impl Strategy<Value = Vec<Round>> {
    let call = (0..7, 0..3_u8, 0..3_u8).prop_map(|(kind, name, other)| match kind {
        0 => Call::Insert(name, other),
        1 => Call::Upsert(name, other),
        2 => Call::Replace(name, other),
        3 => Call::SetState(name, other + 1),
        4 => Call::Delete(name),
        5 => Call::Add(name, 1 << other),
        _ => Call::Set(name, 100 << other),
    });
    let timed = (call, 0..3_u8, proptest::option::weighted(0.15, 1..5_u8));
    vec(prop_oneof![5 => vec(timed, 2..6).prop_map(Round::Together), 1 => Just(Round::Move)], 1..6)
}

async fn make(tx: &Transaction, users: &Collection, call: Call) -> String {
    let (name, user) = (|name: u8| id(&name.to_string()), |it| json!({"email": it, "state": 0}));
    let result = match call {
        Call::Insert(at, it) => users.insert(tx, &name(at), &user(it)).await.map(|()| json!(true)),
        Call::Upsert(at, it) => users.upsert(tx, &name(at), &user(it)).await.map(Into::into),
        Call::Replace(at, it) => {
            users.replace(tx, &name(at), &user(it)).await.map(|()| json!(false))
        }
        Call::SetState(at, state) => {
            let patch = Patch::merge(json!({"state": state}));
            users.patch(tx, &name(at), &patch).await.map(|it| it["email"].clone())
        }
        Call::Delete(at) => users.delete(tx, &name(at)).await.map(Into::into),
        Call::Add(at, delta) => Ok(add_to_key(tx, &key(&[b'n', at]), delta).await.unwrap().into()),
        Call::Set(at, number) => {
            tx.set(key(&[b'n', at]), Value::new(number.to_string()).unwrap()).unwrap();
            return String::new();
        }
    };
    match result {
        Ok(result) => result.to_string(),
        Err(
            DocumentError::Exists { .. }
            | DocumentError::Missing { .. }
            | DocumentError::NotUnique { .. },
        ) => "refused".to_owned(),
        Err(error) => panic!("{error}"),
    }
}

/// Returns `None` if the call was dropped.
async fn make_timed(tx: &Transaction, users: &Collection, timed: Timed) -> Option<String> {
    let (call, yields, mut polls_left) = timed;
    for _ in 0..yields {
        tokio::task::yield_now().await;
    }
    let mut running = pin!(make(tx, users, call));
    poll_fn(|context| {
        if polls_left == Some(0) {
            return Poll::Ready(None);
        }
        polls_left = polls_left.map(|polls| polls - 1);
        running.as_mut().poll(context).map(Some)
    })
    .await
}

async fn move_counters(tx: &Transaction) {
    let mut counters = tx.stream(RangeQuery::new(KeyRange::prefix("n")).page(1));
    while let Some((old, number)) = counters.try_next().await.unwrap() {
        tx.set(key(&[b'n', old.as_bytes()[1] + 10]), number).unwrap();
        if old.as_bytes()[1] < 10 {
            tx.delete(old).unwrap();
        }
    }
}

fn moved(mut model: Model) -> Model {
    let before = model.counters.clone();
    model.counters.retain(|name, _| *name >= 10);
    model.counters.extend(before.into_iter().map(|(name, number)| (name + 10, number)));
    model
}

async fn read_model(tx: &Transaction, users: &Collection) -> Model {
    let found = users.find(tx, Query::all()).await.unwrap().map_ok(|user| {
        let number = |name: &str| user.value().unwrap()[name].as_u64().unwrap() as u8;
        (user.id().as_str().parse::<u8>().unwrap(), (number("email"), number("state")))
    });
    let counters = tx.stream(KeyRange::prefix("n"));
    let counters =
        counters.map_ok(|(key, it)| (key.as_bytes()[1], integer_in(&key, it.as_bytes()).unwrap()));
    let documents = found.try_collect().await.unwrap();
    Model { documents, counters: counters.try_collect().await.unwrap() }
}

fn indexed() -> CollectionOptions {
    let email = DocumentIndex::new("email").field("email").unique();
    let indexes = vec![email, DocumentIndex::new("state").field("state")];
    CollectionOptions { indexes, ..CollectionOptions::default() }
}

async fn compare(database: Database, transactions: &[Vec<Round>]) {
    let (users, mut model) = (collection(&database, indexed()).await, Model::default());
    for rounds in transactions {
        let tx = database.begin();
        for round in rounds {
            let possible = match round {
                Round::Together(calls) => {
                    let results = join_all(calls.iter().map(|it| make_timed(&tx, &users, *it)));
                    model.orders(
                        &std::iter::zip(calls, results.await)
                            .map(|(it, result)| (it.0, result))
                            .collect::<Vec<_>>(),
                    )
                }
                Round::Move => {
                    move_counters(&tx).await;
                    vec![moved(model)]
                }
            };
            model = read_model(&tx, &users).await;
            assert!(possible.contains(&model), "{round:?} gave {model:?}, not one of {possible:?}");
        }
        tx.commit().await.unwrap();
        assert_eq!(read_model(&database.begin(), &users).await, model);
    }
    for index in ["email", "state"] {
        assert_eq!(users.check_index(index).await.unwrap().differences, 0, "{index}");
    }
}

proptest! {
    #![proptest_config(cases(150))]

    #[test]
    fn overlapping_calls_behave_as_if_they_ran_in_some_order(transactions in vec(rounds(), 2)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        for database in yielding_databases() {
            runtime.block_on(compare(database, &transactions));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_loop_over_several_pages_meets_each_document_once() {
    const COUNT: u64 = 2_100;
    let database = store().1;
    let users = collection(&database, indexed()).await;
    let user = |number: u64| (id(&number.to_string()), json!({"email": number, "state": number}));
    let all: Vec<_> = (0..COUNT).map(user).collect();
    for part in all.chunks(700) {
        database.run(async |tx| users.insert_many(&tx, part).await).await.unwrap();
    }
    let (tx, mut seen) = (database.begin(), 0);
    let by_state = users.using_index("state");
    let mut found = by_state.find(&tx, field("state").lt(5_000)).await.unwrap();
    while let Some(user) = found.try_next().await.unwrap() {
        let raised = user.value().unwrap()["state"].as_u64().unwrap() + 150;
        users.patch(&tx, user.id(), &Patch::merge(json!({"state": raised}))).await.unwrap();
        seen += 1;
    }
    assert_eq!(seen, COUNT);
}

#[tokio::test]
async fn a_transaction_that_is_older_than_an_index_runs_again() {
    for is_query in [false, true] {
        let (database, mut attempts) = (store().1, 0);
        let users = &collection(&database, CollectionOptions::default()).await;
        let run = database.run(|tx| {
            attempts += 1;
            let is_first = attempts == 1;
            async move {
                tx.get(&key(b"wallet")).await?;
                if is_first {
                    users.create_index(DocumentIndex::new("state").field("state"), |_| {}).await?;
                }
                if is_query {
                    users.using_index("state").count(&tx, field("state").ge(0)).await.map(drop)
                } else {
                    users.insert(&tx, &id("a"), &json!({"state": 1})).await
                }
            }
        });
        run.await.unwrap();
        assert_eq!(attempts, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_nobody_polls_blocks_nobody() {
    for (database, polls) in (0..12).flat_map(|polls| yielding_databases().map(|it| (it, polls))) {
        let (users, name) = (collection(&database, indexed()).await, id("a"));
        let user = json!({"email": 1, "state": 0});
        database.run(async |tx| users.insert(&tx, &name, &user).await).await.unwrap();
        let tx = database.begin();
        let raise = || {
            users.modify(&tx, &name, |old| {
                let mut user = old.value()?;
                user["state"] = json!(user["state"].as_u64().unwrap() + 1);
                Ok::<_, DocumentError>((user, ()))
            })
        };
        let mut parked = pin!(maybe_done(try_join_all([raise(), raise()])));
        for _ in 0..polls {
            parked.as_mut().now_or_never();
        }
        aspen_core::runtime::timeout(Duration::from_secs(1), raise()).await.unwrap().unwrap();
        parked.as_mut().await;
        parked.take_output().unwrap().unwrap();
        assert_eq!(users.get(&tx, &name).await.unwrap().unwrap().value().unwrap()["state"], 3);
    }
}
