//! The file that elects and announces the host of a shared directory; see `docs/format.md`.

use std::fs::{DirBuilder, File, Metadata, Permissions, TryLockError};
use std::io::{self, Read, Seek};
use std::net::SocketAddr;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aspen_client::Ticket;
use aspen_storage::own_files::reserve_standard_streams;
use rustix::fs::{Mode, OFlags};

use crate::Result;
use crate::files::with_file;

/// Far more than an announcement needs.
const HOST_FILE_BYTES_MAX: u64 = 64 * 1024;

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Announcement {
    /// The host's `listen` option.
    pub(super) address: Option<SocketAddr>,
    pub(super) ticket: Ticket,
}

pub(super) enum HostState {
    /// There was no host, and the caller now holds the lock.
    Acquired,
    Starting,
    Serving(Announcement),
}

pub(super) struct HostFile {
    path: PathBuf,
    file: Arc<File>,
}

impl HostFile {
    pub(super) async fn open(dir: &Path) -> Result<Self> {
        with_file(dir, |dir| DirBuilder::new().recursive(true).mode(0o700).create(dir)).await?;
        let path = dir.join("host.lock");
        Ok(Self { file: Arc::new(with_file(&path, open_private).await?), path })
    }

    pub(super) async fn try_lock(&self) -> Result<HostState> {
        self.access(|path, file| match file.try_lock() {
            Ok(()) => {
                let erased = require_in_place(path, file).and_then(|()| file.set_len(0));
                erased.map(|()| HostState::Acquired).inspect_err(|_| drop(file.unlock()))
            }
            Err(TryLockError::WouldBlock) => {
                Ok(read(file)?.map_or(HostState::Starting, HostState::Serving))
            }
            Err(TryLockError::Error(error)) => Err(error),
        })
        .await
    }

    pub(super) async fn read(&self) -> Result<Option<Announcement>> {
        self.access(|_, file| read(file)).await
    }

    pub(super) async fn announce(&self, host: &Announcement) -> Result<()> {
        let address = host.address.map(|address| address.to_string()).unwrap_or_default();
        let text = format!("{address}\n{}\n", host.ticket);
        self.access(move |_, file| file.write_all_at(text.as_bytes(), 0)).await
    }

    /// Unlike closing the file, this also works while a forked child has the descriptor.
    pub(super) async fn unlock(&self) {
        // If it fails, closing the file releases the lock.
        let _ = self.access(|_, file| file.set_len(0).and(file.unlock())).await;
    }

    async fn access<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path, &File) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let file = self.file.clone();
        with_file(&self.path, move |path| work(path, &file)).await
    }
}

/// The file holds an admin ticket, so it must be private even if the directory is not.
fn open_private(path: &Path) -> io::Result<File> {
    // A database that was never shared has an owner, but no host file yet.
    path.with_file_name("lock").metadata().iter().try_for_each(require_owned)?;
    reserve_standard_streams();
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::RUSR | Mode::WUSR)?);
    require_owned(&file.metadata()?)?;
    file.set_permissions(Permissions::from_mode(0o600))?;
    Ok(file)
}

/// Root is refused too: as the host, it would create files that the owner cannot open.
fn require_owned(file: &Metadata) -> io::Result<()> {
    if file.uid() == rustix::process::geteuid().as_raw() {
        return Ok(());
    }
    let message = format!("the database belongs to user {}; open it as that user", file.uid());
    Err(io::Error::new(io::ErrorKind::PermissionDenied, message))
}

/// Without this, a takeover of a removed directory would continue with an empty database.
fn require_in_place(path: &Path, file: &File) -> io::Result<()> {
    let own = file.metadata()?;
    if path.metadata().is_ok_and(|found| (found.dev(), found.ino()) == (own.dev(), own.ino())) {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::NotFound, "was moved or removed; open the database again"))
}

/// The ticket comes last and has a checksum, so a partial announcement reads as none.
fn read(mut file: &File) -> io::Result<Option<Announcement>> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.take(HOST_FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let mut lines = text.lines();
    let address = lines.next().and_then(|line| line.parse().ok());
    let ticket = lines.next().and_then(|line| line.parse().ok());
    Ok(ticket.map(|ticket| Announcement { address, ticket }))
}
