//! The flag `--format` of commands that print rows.
//!
//! It cannot be a global flag, because `import`, `export` and `ts ingest` have their own.

use clap::{Arg, ArgMatches, Args, Command, Error, FromArgMatches, value_parser};

use crate::output::RowFormat;

const ID: &str = "row_format";

const ROW_COMMANDS: &[&str] = &[
    "backup inspect",
    "bench",
    "cluster status",
    "cluster upgrade status",
    "doc find",
    "doc get",
    "doc list",
    "doc path",
    "elections",
    "index analyze",
    "index list",
    "index show",
    "kv get",
    "kv scan",
    "lease list",
    "locks",
    "node list",
    "node show",
    "operations",
    "queue list",
    "queue peek",
    "shard list",
    "shard show",
    "sql",
    "table list",
    "table scan",
    "ticket inspect",
    "ticket list",
    "ts list",
    "ts query",
    "ts retention",
    "ts series",
];

/// Adds the flag to a command, or to its subcommands.
pub(super) fn add_flag(parents: &str, command: Command) -> Command {
    let path = format!("{parents}{}", command.get_name());
    if !ROW_COMMANDS.contains(&path.as_str()) {
        return command.mut_subcommands(|child| add_flag(&format!("{path} "), child));
    }
    let flag = Arg::new(ID).long("format").value_name("FORMAT").help("The output format");
    command.arg(flag.value_parser(value_parser!(RowFormat)))
}

/// The value of the flag in whichever subcommand was given.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChosenRowFormat(pub(crate) Option<RowFormat>);

impl FromArgMatches for ChosenRowFormat {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        match matches.subcommand() {
            Some((_, inner)) => Self::from_arg_matches(inner),
            None => Ok(Self(matches.try_get_one(ID).ok().flatten().copied())),
        }
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Self::from_arg_matches(matches).map(|chosen| *self = chosen)
    }
}

impl Args for ChosenRowFormat {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
