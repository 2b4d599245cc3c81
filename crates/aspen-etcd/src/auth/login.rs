//! Passwords and tokens.
//!
//! A token is `<user in hex>.<time of issue>.<signature>`, so every gateway can verify it. The
//! signature covers the password hash: a new password ends the user's tokens.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aspen_core::runtime;
use bytes::Bytes;
use data_encoding::{BASE64, HEXLOWER};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::Policy;
use super::store::Account;
use crate::error::{Result, require};
use crate::gateway::in_time;
use crate::proto::{AuthenticateRequest, AuthenticateResponse, User};
use crate::{Code, Error, Gateway};

/// etcd's default.
const BCRYPT_COST: u32 = 10;
/// bcrypt ignores the rest.
const PASSWORD_BYTES_MAX: usize = 72;
/// Anybody can try to log in, and must not take all cores by that.
const HASHES_AT_ONCE: usize = 2;
/// How many tokens a gateway prolongs. Further ones expire as if they were unused.
const USED_TOKENS_MAX: usize = 100_000;

pub(super) struct Logins {
    hashing: Arc<Semaphore>,
    used: Mutex<UsedTokens>,
}

#[derive(Default)]
struct UsedTokens {
    /// By signature.
    last_ms: BTreeMap<[u8; 32], u64>,
    swept_ms: u64,
}

/// A token with a valid signature.
pub(super) struct Token<'a> {
    pub(super) account: &'a Account,
    issued_ms: u64,
    signature: blake3::Hash,
}

impl Default for Logins {
    fn default() -> Self {
        Self { hashing: Arc::new(Semaphore::new(HASHES_AT_ONCE)), used: Mutex::default() }
    }
}

impl Logins {
    async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        // The permit goes with the work, which continues if the client leaves.
        let permit =
            in_time(async { Ok::<_, Error>(self.hashing.clone().acquire_owned().await) }).await?;
        let done = runtime::spawn_blocking(move || (work(), drop(permit)).0).await;
        done.map_err(|error| Error::new(Code::Unavailable, error))
    }

    /// Returns the hash of a password, or the one that the client has sent in base64 instead.
    pub(super) async fn hash(&self, password: String, hashed: String) -> Result<Bytes> {
        if password.is_empty() && !hashed.is_empty() {
            let invalid = |_| Error::invalid("hashedPassword is not base64");
            return BASE64.decode(hashed.as_bytes()).map(Bytes::from).map_err(invalid);
        }
        let too_long = Error::new(Code::Unknown, "bcrypt: password length exceeds 72 bytes");
        require(password.len() <= PASSWORD_BYTES_MAX, too_long)?;
        let salt = runtime::random_bytes();
        let hash =
            self.compute(move || bcrypt::hash_with_salt(password, BCRYPT_COST, salt)).await?;
        Ok(hash.map_err(Error::invalid)?.to_string().into())
    }

    /// Prolongs a token, unless it has been unused here for `ttl`.
    pub(super) fn renew(&self, token: &Token<'_>, ttl: Duration) -> bool {
        let (now_ms, mut used) = (runtime::unix_time_ms(), self.used.lock());
        let is_recent = |at_ms: u64| Duration::from_millis(now_ms.saturating_sub(at_ms)) < ttl;
        if !is_recent(used.swept_ms) {
            used.last_ms.retain(|_, last_ms| is_recent(*last_ms));
            used.swept_ms = now_ms;
        }
        let last_ms = used.last_ms.get(token.signature.as_bytes()).copied();
        let is_valid = is_recent(last_ms.unwrap_or(token.issued_ms));
        if is_valid && (last_ms.is_some() || used.last_ms.len() < USED_TOKENS_MAX) {
            used.last_ms.insert(token.signature.into(), now_ms);
        }
        is_valid
    }
}

impl Policy {
    fn sign(&self, user: &User, issued_ms: u64) -> blake3::Hash {
        let numbers = [issued_ms, self.store.disabled_at, user.name.len() as u64];
        let mut hasher = blake3::Hasher::new_keyed(&self.token_key);
        hasher.update(numbers.map(u64::to_be_bytes).as_flattened());
        hasher.update(user.name.as_bytes()).update(&user.password).finalize()
    }

    pub(super) fn verify(&self, token: &str) -> Option<Token<'_>> {
        let mut parts = token.splitn(3, '.');
        let name = String::from_utf8(HEXLOWER.decode(parts.next()?.as_bytes()).ok()?).ok()?;
        let (account, issued_ms) = (self.accounts.get(&name)?, parts.next()?.parse().ok()?);
        let signature = blake3::Hash::from_hex(parts.next()?).ok()?;
        (signature == self.sign(&account.user, issued_ms)).then_some(Token {
            account,
            issued_ms,
            signature,
        })
    }
}

impl Gateway {
    /// Exchanges a password for a token.
    pub async fn authenticate(&self, request: AuthenticateRequest) -> Result<AuthenticateResponse> {
        let policy = self.policy(false).await?;
        require(policy.store.enabled, Error::AUTH_NOT_ENABLED)?;
        let account = policy.accounts.get(&request.name);
        let checked = self.check_password(account, request.password).await;
        let user = checked.inspect_err(|error| self.audit(account, "Authenticate", Some(error)))?;
        let (name, now_ms) = (HEXLOWER.encode(user.name.as_bytes()), runtime::unix_time_ms());
        let token = format!("{name}.{now_ms}.{}", policy.sign(user, now_ms));
        Ok(AuthenticateResponse { header: self.current_header(), token })
    }

    async fn check_password<'a>(
        &self,
        account: Option<&'a Account>,
        password: String,
    ) -> Result<&'a User> {
        let user = &account.ok_or(Error::AUTH_FAILED)?.user;
        if user.options.as_ref().is_some_and(|options| options.no_password) {
            let text = "auth: authentication failed, password was given for no password user";
            return Err(Error::new(Code::Unknown, text));
        }
        let hash = String::from_utf8_lossy(&user.password).into_owned();
        let matches = self.auth.logins.compute(move || bcrypt::verify(password, &hash)).await?;
        require(matches.unwrap_or(false), Error::AUTH_FAILED).map(|()| user)
    }
}
