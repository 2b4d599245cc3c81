//! Wake-ups of an event loop through a socket, without entering the interpreter.

use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::task::{Wake, Waker};

use parking_lot::Mutex;
use pyo3::prelude::*;

/// The finished calls of one event loop. Its socket is readable while there are any.
#[pyclass(frozen, module = "aspen_db._native")]
pub(crate) struct Notifier(Arc<Finished>);

struct Finished {
    /// At most one for each call in flight.
    tokens: Mutex<Vec<u64>>,
    reader: UnixStream,
    writer: UnixStream,
}

impl Notifier {
    pub(crate) fn waker(&self, token: u64) -> Waker {
        Arc::new(TokenWaker { finished: self.0.clone(), token }).into()
    }
}

#[pymethods]
impl Notifier {
    #[new]
    fn new() -> io::Result<Self> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        writer.set_nonblocking(true)?;
        Ok(Self(Arc::new(Finished { tokens: Mutex::default(), reader, writer })))
    }

    fn fileno(&self) -> RawFd {
        self.0.reader.as_raw_fd()
    }

    fn drain(&self) -> Vec<u64> {
        // The socket comes first, or it could swallow the signal of a later token.
        let _ = (&self.0.reader).read(&mut [0; 16]);
        std::mem::take(&mut self.0.tokens.lock())
    }
}

struct TokenWaker {
    finished: Arc<Finished>,
    token: u64,
}

impl Wake for TokenWaker {
    fn wake(self: Arc<Self>) {
        let mut tokens = self.finished.tokens.lock();
        tokens.push(self.token);
        let is_first = tokens.len() == 1;
        drop(tokens);
        if is_first {
            // It fails only if the socket is full, and so already readable.
            let _ = (&self.finished.writer).write(&[0]);
        }
    }
}
