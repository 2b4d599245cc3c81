//! Named tickets and cookies on real nodes.

mod confinement;
mod lifecycle;
mod quotas;
mod requests;
