//! The commands `aspen locks` and `aspen elections`.

use aspen_layers::Namespace;
use aspen_layers::coordination::{Contender, ContenderKind, Coordinator};

use crate::args::GlobalArgs;
use crate::exit::CliError;
use crate::output::{Cell, Output};

pub(super) const LOCKS: &[ContenderKind] = &[ContenderKind::Lock, ContenderKind::ReadWriteLock];
pub(super) const ELECTIONS: &[ContenderKind] = &[ContenderKind::Election];

pub(super) async fn run(
    global: &GlobalArgs,
    namespace: &Namespace,
    kinds: &[ContenderKind],
    output: &mut Output,
) -> Result<(), CliError> {
    super::with_client(global, async |client| {
        list(&Coordinator::new(client).in_namespace(namespace), kinds, output).await
    })
    .await
}

pub(super) async fn list(
    coordinator: &Coordinator,
    kinds: &[ContenderKind],
    output: &mut Output,
) -> Result<(), CliError> {
    let mut rows = Vec::new();
    for kind in kinds {
        rows.extend(
            coordinator.contenders(*kind).await?.iter().map(|contender| row(*kind, contender)),
        );
    }
    let (name, value) = if kinds == LOCKS { ("lock", "identity") } else { ("election", "value") };
    output.rows(&[name, "state", "token", "lease_id", value], rows)
}

fn row(kind: ContenderKind, contender: &Contender) -> Vec<Cell> {
    let (holding, waiting) = match kind {
        ContenderKind::Election => ("leader", "candidate"),
        ContenderKind::ReadWriteLock if contender.is_reader => ("reader", "waiting reader"),
        ContenderKind::ReadWriteLock => ("writer", "waiting writer"),
        _ => ("holder", "waiter"),
    };
    vec![
        Cell::Name(contender.name.to_vec()),
        Cell::json(if contender.is_holder { holding } else { waiting }),
        Cell::json(contender.token.get()),
        Cell::json(contender.lease.map(|lease| lease.to_string())),
        Cell::Bytes(contender.value.as_bytes().into()),
    ]
}
