//! The values of `--format` in `aspen import` and `aspen export`.

use std::sync::LazyLock;

use clap::ValueEnum;
use clap::builder::PossibleValue;

use crate::exit::CliError;
use crate::format::Format;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileFormat {
    Records(Format),
    EtcdSnapshot,
}

impl FileFormat {
    pub(crate) fn records(self) -> Result<Format, CliError> {
        match self {
            Self::Records(format) => Ok(format),
            Self::EtcdSnapshot => {
                Err(CliError::Invalid("the etcd-snapshot format is not a record format".to_owned()))
            }
        }
    }
}

impl ValueEnum for FileFormat {
    fn value_variants<'a>() -> &'a [Self] {
        static ALL: LazyLock<Vec<FileFormat>> = LazyLock::new(|| {
            let records = Format::value_variants().iter().copied().map(FileFormat::Records);
            records.chain([FileFormat::EtcdSnapshot]).collect()
        });
        &ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        let help = "The etcd keyspace, as `etcdctl snapshot save` writes it. An import also takes \
                    the URL of a running etcd, and needs an empty keyspace";
        match self {
            Self::Records(format) => format.to_possible_value(),
            Self::EtcdSnapshot => Some(PossibleValue::new("etcd-snapshot").help(help)),
        }
    }
}
