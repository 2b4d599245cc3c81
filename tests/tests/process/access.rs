//! Named tickets and cookies on real nodes.

pub(crate) mod confinement;
mod lifecycle;
mod locks;
mod quotas;
mod requests;
