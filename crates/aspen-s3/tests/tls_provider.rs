//! The process's TLS provider belongs to the application. This test needs a process of its own.

use std::path::Path;

use aspen_s3::{RETRY_FOR_DEFAULT, locate};
use rustls::crypto::CryptoProvider;

#[tokio::test]
async fn a_bucket_installs_no_tls_provider() {
    // This builds the HTTP clients, and sends no request.
    assert_eq!(locate(Path::new("s3://backups/prefix"), RETRY_FOR_DEFAULT).err(), None);
    assert!(CryptoProvider::get_default().is_none());
}
