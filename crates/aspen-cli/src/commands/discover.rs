//! The option `--discover`: a ticket from the cookie and the local network.

use std::io::Read;

use aspen_client::{Cookie, find_on_lan};
use aspen_core::Rights;

use super::{TICKET_FILE_BYTES_MAX, TIMEOUT_DEFAULT};
use crate::args::GlobalArgs;
use crate::args::operator::Discover;
use crate::exit::CliError;

/// With `--discover`, finds the cluster and makes its ticket the one that commands use.
pub(super) async fn find_ticket(global: &mut GlobalArgs) -> Result<(), CliError> {
    match (global.discover, &global.cookie_file, &global.ticket_file) {
        (None, None, _) => Ok(()),
        (None, Some(_), _) => Err(invalid("--cookie-file requires --discover lan")),
        (Some(_), _, Some(_)) => Err(invalid("give either --discover or --ticket-file")),
        (Some(Discover::Lan), _, None) => {
            let timeout = global.timeout.unwrap_or(TIMEOUT_DEFAULT);
            let ticket = find_on_lan(&cookie(global)?, Rights::Admin, timeout).await?;
            global.ticket = Some(ticket.to_string());
            Ok(())
        }
    }
}

/// The cookie, exactly as a node reads it.
fn cookie(global: &GlobalArgs) -> Result<Cookie, CliError> {
    let file = global
        .cookie_file
        .clone()
        .or_else(|| std::env::var_os("ASPEN_COOKIE_FILE").map(Into::into));
    let text = match file {
        Some(path) => {
            let text = std::fs::File::open(&path)
                .map(|file| file.take(TICKET_FILE_BYTES_MAX as u64))
                .and_then(std::io::read_to_string);
            text.map_err(CliError::io(format!("cannot read {}", path.display())))?.trim().to_owned()
        }
        None => std::env::var("ASPEN_COOKIE")
            .map_err(|_| invalid("--discover needs --cookie-file, or ASPEN_COOKIE"))?,
    };
    Cookie::new(text).map_err(invalid)
}

fn invalid(problem: impl ToString) -> CliError {
    CliError::Invalid(problem.to_string())
}
