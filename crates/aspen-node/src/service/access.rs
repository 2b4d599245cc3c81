//! Access control: rights, named tickets and their scopes.

pub(crate) mod audit;
pub(crate) mod credentials;
pub(crate) mod named_ticket;
pub(crate) mod protected_groups;
pub(crate) mod rights;
pub(crate) mod scope;
pub(crate) mod tickets;
