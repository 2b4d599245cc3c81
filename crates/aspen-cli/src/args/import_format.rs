//! The values of `aspen import --format`.

use std::sync::LazyLock;

use clap::ValueEnum;
use clap::builder::PossibleValue;

use crate::exit::CliError;
use crate::format::Format;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ImportFormat {
    Records(Format),
    EtcdSnapshot,
}

impl ImportFormat {
    pub(crate) fn records(self) -> Result<Format, CliError> {
        match self {
            Self::Records(format) => Ok(format),
            Self::EtcdSnapshot => {
                Err(CliError::Invalid("the etcd-snapshot format is not a record format".to_owned()))
            }
        }
    }
}

impl ValueEnum for ImportFormat {
    fn value_variants<'a>() -> &'a [Self] {
        static ALL: LazyLock<Vec<ImportFormat>> = LazyLock::new(|| {
            let records = Format::value_variants().iter().copied().map(ImportFormat::Records);
            records.chain([ImportFormat::EtcdSnapshot]).collect()
        });
        &ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        let help = "A file from `etcdctl snapshot save`, or the URL of a running etcd. Fills the \
                    etcd keyspace, which must be empty";
        match self {
            Self::Records(format) => format.to_possible_value(),
            Self::EtcdSnapshot => Some(PossibleValue::new("etcd-snapshot").help(help)),
        }
    }
}
