//! The destination of remarks.

use std::fmt::Display;
use std::io::Write;
use std::sync::{Arc, Mutex};

use crate::text;

/// Prints remarks from any thread.
#[derive(Clone)]
pub(crate) struct Remarks(Arc<Mutex<Box<dyn Write + Send>>>);

impl Remarks {
    pub(super) fn new(sink: Box<dyn Write + Send>) -> Self {
        Self(Arc::new(Mutex::new(sink)))
    }

    pub(crate) fn print(&self, text: impl Display) {
        let line = format!("aspen: {}\n", text::printable(text.to_string().as_bytes()));
        if let Ok(mut sink) = self.0.lock() {
            let _ = sink.write_all(line.as_bytes());
        }
    }
}
