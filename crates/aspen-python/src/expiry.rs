//! The arguments `ttl`, `expires_at` and `keep_ttl`.

use std::time::{Duration, UNIX_EPOCH};

use aspen_db::Expiry;

use crate::convert::Seconds;
use crate::failure::{Failure, Result};

/// `ttl`, `expires_at` in Unix seconds, and `keep_ttl`; `None` for a permanent key.
pub(crate) type ExpiryArguments = Option<(Option<Seconds>, Option<f64>, bool)>;

pub(crate) fn to_expiry(arguments: ExpiryArguments) -> Result<Expiry> {
    match arguments {
        None | Some((None, None, false)) => Ok(Expiry::Never),
        Some((Some(ttl), None, false)) => Ok(Expiry::After(ttl.0)),
        Some((None, Some(seconds), false)) => Duration::try_from_secs_f64(seconds)
            .ok()
            .and_then(|since| UNIX_EPOCH.checked_add(since))
            .map(Expiry::At)
            .ok_or_else(|| Failure::invalid("expires_at: must not be before 1970")),
        Some((None, None, true)) => Ok(Expiry::Keep),
        _ => Err(Failure::invalid("give only one of `ttl`, `expires_at` and `keep_ttl`")),
    }
}
