//! The median latency of a UDP echo and of a write with a sync.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::host::Host;

const SAMPLES: usize = 51;
const PAYLOAD: [u8; 300] = [1; 300];
const ECHO_TIMEOUT: Duration = Duration::from_secs(5);

/// Measures the round trip between two hosts.
pub fn round_trip(from: &Host, to: &Host) -> io::Result<Duration> {
    let (client, server) = (from.bind()?, to.bind()?);
    client.connect(server.local_addr()?)?;
    client.set_read_timeout(Some(ECHO_TIMEOUT))?;
    server.set_read_timeout(Some(ECHO_TIMEOUT))?;
    let mut buffer = PAYLOAD;
    median(|| {
        client.send(&buffer)?;
        let (_, sender) = server.recv_from(&mut buffer)?;
        server.send_to(&buffer, sender)?;
        client.recv(&mut buffer).map(drop)
    })
}

/// Measures overwriting the start of a file, which is the cheapest write to sync.
pub fn sync(path: &Path) -> io::Result<Duration> {
    let mut file = File::create_new(path)?;
    file.write_all(&PAYLOAD)?;
    file.sync_all()?;
    median(|| file.write_all_at(&PAYLOAD, 0).and_then(|()| file.sync_data()))
}

fn median(mut operation: impl FnMut() -> io::Result<()>) -> io::Result<Duration> {
    let mut times = Vec::new();
    for _ in 0..SAMPLES {
        let start = Instant::now();
        operation()?;
        times.push(start.elapsed());
    }
    times.sort();
    Ok(times[SAMPLES / 2])
}
