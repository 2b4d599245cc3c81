//! Access control: keys, cookies, grants, tickets and the handshakes that prove them.

#[cfg(not(madsim))]
pub(crate) mod channel_proof;
pub(crate) mod cookie;
#[cfg(not(madsim))]
pub(crate) mod gate;
pub(crate) mod grant;
#[cfg(not(madsim))]
pub(crate) mod hello;
#[cfg(not(madsim))]
pub(crate) mod join;
#[cfg(not(madsim))]
pub(crate) mod keyring;
#[cfg(not(madsim))]
pub(crate) mod members;
#[cfg(not(madsim))]
pub(crate) mod secret_key;
pub(crate) mod ticket;
