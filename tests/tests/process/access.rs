//! Named tickets and cookies on real nodes.

mod confinement;
mod lifecycle;
mod locks;
mod quotas;
mod requests;
