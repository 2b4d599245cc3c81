//! The command line: a flag for each setting, made from the same table as the settings themselves.

use std::ffi::OsString;
use std::path::PathBuf;

use aspen_node::{Setting, settings};
use clap::{Arg, ArgAction, ArgMatches, Command as Program};
use clap_complete::Shell;

/// What the person asked for.
pub(crate) struct Flags {
    pub(crate) command: Command,
    /// The configuration file.
    pub(crate) config: Option<PathBuf>,
    /// Settings given as flags: name and text.
    pub(crate) settings: Vec<(&'static str, String)>,
}

/// What to do.
pub(crate) enum Command {
    /// Run the node.
    Serve,
    /// Print the effective configuration.
    PrintConfig,
    /// Print a completion script.
    Completions(Shell),
    /// Write the manual pages.
    Manual {
        /// Their directory.
        dir: PathBuf,
    },
    /// Tell a waiting node to bootstrap a cluster.
    Init {
        /// Its data directory.
        dir: PathBuf,
    },
    /// Check a data directory.
    Check {
        /// The directory.
        dir: PathBuf,
    },
    /// Make a node the first one of a new cluster.
    Recover {
        /// Its data directory.
        dir: PathBuf,
        /// The revision above which the shards continue.
        above: Option<u64>,
        /// Whether to do it without a question.
        yes: bool,
    },
}

impl Flags {
    /// Reads the command line; help, version and mistakes end the process, as clap does it.
    pub(crate) fn parse(
        arguments: impl IntoIterator<Item = OsString>,
    ) -> Result<Self, Box<dyn std::error::Error>> {
        let matches = program().try_get_matches_from(arguments).unwrap_or_else(|error| {
            let redacted = aspen_net::Ticket::redact(&error.to_string());
            if redacted == error.to_string() {
                error.exit()
            }
            eprint!("{redacted}");
            std::process::exit(error.exit_code())
        });
        let command = match matches.subcommand() {
            Some(("init", init)) => Command::Init { dir: path(init, "dir").unwrap_or_default() },
            Some(("check", check)) => {
                Command::Check { dir: path(check, "dir").unwrap_or_default() }
            }
            Some(("recover", recover)) => Command::Recover {
                dir: path(recover, "dir").unwrap_or_default(),
                above: recover.get_one("above").copied(),
                yes: recover.get_flag("yes"),
            },
            Some(("completions", given)) => {
                Command::Completions(given.get_one("shell").copied().unwrap_or(Shell::Bash))
            }
            Some(("manual", given)) => {
                Command::Manual { dir: path(given, "dir").unwrap_or_default() }
            }
            _ if matches.get_flag("print-config") => Command::PrintConfig,
            _ => Command::Serve,
        };
        let given = settings().iter().filter_map(|setting| {
            let texts: Vec<String> = matches.get_many(setting.name())?.cloned().collect();
            Some((setting.name(), texts.join(",")))
        });
        Ok(Self { command, config: path(&matches, "config"), settings: given.collect() })
    }
}

fn path(matches: &ArgMatches, name: &str) -> Option<PathBuf> {
    matches.get_one::<PathBuf>(name).cloned()
}

/// The definition of the command line.
pub(crate) fn program() -> Program {
    let path = clap::value_parser!(PathBuf);
    let dir = Arg::new("dir").long("dir").required(true).value_parser(path.clone());
    let dir = dir.help("The node's data directory");
    let init = Program::new("init")
        .about("Tell the running node, which waits for a cluster, to bootstrap one. Run this once")
        .arg(dir.clone().env("ASPEN_DIR"));
    let check = Program::new("check")
        .about("Check a stopped node's files. Exits with 1 if there is a problem")
        .arg(dir.clone());
    let recover = Program::new("recover")
        .about("Bootstrap a new cluster from a stopped node after permanent quorum loss")
        .long_about(
            "Bootstrap a new cluster from a stopped node and all of its data, after a majority of \
             nodes is permanently lost. Reports which data may be missing and asks for \
             confirmation first.",
        )
        .after_help("Exit codes: 0 recovered, 1 refused or failed, 3 not confirmed.")
        .arg(dir)
        .arg(above_flag())
        .arg(
            Arg::new("yes")
                .long("yes")
                .action(ArgAction::SetTrue)
                .help("Recover without asking for confirmation"),
        );
    Program::new("aspen-node")
        .about("Run a node of an Aspen cluster")
        .after_help(
            "Every setting can also be set in the configuration file (its name with underscores) \
             or in the environment (ASPEN_ followed by its name in uppercase). Flags override the \
             environment, which overrides the file.",
        )
        .version(aspen_client::version::long_version())
        .subcommand_negates_reqs(true)
        .args_conflicts_with_subcommands(true)
        .subcommand(init)
        .subcommand(check)
        .subcommand(recover)
        .subcommands(generators())
        .arg(
            Arg::new("config")
                .long("config")
                .env("ASPEN_CONFIG")
                .value_name("FILE")
                .value_parser(path)
                .help("Read settings from this TOML file"),
        )
        .arg(
            Arg::new("print-config")
                .long("print-config")
                .action(ArgAction::SetTrue)
                .help("Print the effective configuration as TOML, without the cookie, and exit"),
        )
        .args(settings().iter().map(argument))
}

fn generators() -> [Program; 2] {
    let shell = Arg::new("shell").required(true).value_parser(clap::value_parser!(Shell));
    let dir = Arg::new("dir").required(true).value_parser(clap::value_parser!(PathBuf));
    [
        Program::new("completions").about("Print a shell completion script").arg(shell),
        Program::new("manual").about("Write the man pages to a directory").arg(dir),
    ]
}

fn argument(setting: &Setting) -> Arg {
    let argument = Arg::new(setting.name())
        .long(setting.flag())
        .value_name(setting.placeholder())
        .help(setting.doc());
    match setting.is_flag() {
        true => argument.num_args(0..=1).require_equals(true).default_missing_value("true"),
        false if setting.is_list() => argument.action(ArgAction::Append),
        false => argument.allow_hyphen_values(true),
    }
}

fn above_flag() -> Arg {
    Arg::new("above")
        .long("above")
        .value_name("REVISION")
        .value_parser(clap::value_parser!(u64))
        .help("Continue above this revision [default: 1,000,000,000 above the node's highest]")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use super::*;

    fn parse(arguments: &[&str]) -> Flags {
        let program = ["aspen-node"].iter().chain(arguments);
        Flags::parse(program.map(OsString::from)).unwrap()
    }

    #[test]
    fn the_program_is_consistent() {
        program().debug_assert();
    }

    #[test]
    fn settings_are_flags() {
        let flags = parse(&["--id", "1", "--ops-listen", "127.0.0.1:1", "--bootstrap"]);
        let expected = [("id", "1"), ("bootstrap", "true"), ("ops_listen", "127.0.0.1:1")];
        let expected = expected.map(|(name, text)| (name, text.to_owned()));
        assert_eq!(flags.settings, expected);
        assert!(matches!(flags.command, Command::Serve));
        assert_eq!(parse(&["--bootstrap=false"]).settings, [("bootstrap", "false".to_owned())]);
    }

    #[test]
    fn a_directory_can_be_checked() {
        match parse(&["check", "--dir", "/x"]).command {
            Command::Check { dir } => assert_eq!(dir, PathBuf::from("/x")),
            _ => panic!("another command"),
        }
        assert!(matches!(parse(&["--print-config"]).command, Command::PrintConfig));
    }

    #[test]
    fn a_recovery_asks_unless_it_is_told_not_to() {
        for (arguments, is_confirmed) in
            [(&["recover", "--dir", "/x"][..], false), (&["recover", "--yes", "--dir", "/x"], true)]
        {
            match parse(arguments).command {
                Command::Recover { dir, yes, .. } => {
                    assert_eq!((dir, yes), (PathBuf::from("/x"), is_confirmed));
                }
                _ => panic!("another command"),
            }
        }
    }
}
