//! The trailer of a page: a CRC32 of its content and location, and the id of its database.

use aspen_core::runtime;

pub(crate) const PAGE_BYTES: usize = 4096;

/// The bytes that SQLite reserves at the end of each page.
pub(crate) const TRAILER_BYTES: usize = 8;

const CONTENT_BYTES: usize = PAGE_BYTES - TRAILER_BYTES;

/// Where the database header stores the number of reserved bytes.
const RESERVED_BYTES_OFFSET: usize = 20;

pub(crate) type Page = [u8; PAGE_BYTES];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKind {
    Database = 0,
    Wal = 1,
}

/// Tells the pages of one database from those of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DatabaseId([u8; 4]);

impl DatabaseId {
    pub(crate) fn random() -> Self {
        Self(runtime::random_bytes())
    }

    /// Returns the id if the database has checksums. Either the header or the trailer may be
    /// damaged, so either one suffices.
    pub(crate) fn of_first_page(page: &Page) -> Option<Self> {
        let id = Self(*page.last_chunk()?);
        let mut repaired = *page;
        repaired[RESERVED_BYTES_OFFSET] = TRAILER_BYTES as u8;
        let has_checksums = repaired[RESERVED_BYTES_OFFSET] == page[RESERVED_BYTES_OFFSET]
            || id.verify(&mut repaired, FileKind::Database, 0);
        has_checksums.then_some(id)
    }

    /// Fills the trailer of a page that is written at `offset`.
    pub(crate) fn stamp(self, page: &mut Page, file: FileKind, offset: u64) {
        let trailer = self.trailer(page, file, offset);
        page[CONTENT_BYTES..].copy_from_slice(&trailer);
    }

    /// Returns whether a page that was read at `offset` is intact, and clears its trailer if so.
    pub(crate) fn verify(self, page: &mut Page, file: FileKind, offset: u64) -> bool {
        let is_intact = page[CONTENT_BYTES..] == self.trailer(page, file, offset);
        if is_intact {
            page[CONTENT_BYTES..].fill(0);
        }
        is_intact
    }

    fn trailer(self, page: &Page, file: FileKind, offset: u64) -> [u8; TRAILER_BYTES] {
        let mut crc = crc32fast::Hasher::new();
        crc.update(&(offset << 1 | file as u64).to_le_bytes());
        crc.update(&page[..CONTENT_BYTES]);
        let ([a, b, c, d], [e, f, g, h]) = (crc.finalize().to_le_bytes(), self.0);
        [a, b, c, d, e, f, g, h]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: DatabaseId = DatabaseId(*b"abcd");

    fn first_page() -> Page {
        let mut page = [7; PAGE_BYTES];
        page[RESERVED_BYTES_OFFSET] = TRAILER_BYTES as u8;
        ID.stamp(&mut page, FileKind::Database, 0);
        page
    }

    #[test]
    fn the_trailer_is_pinned() {
        assert_eq!(first_page()[CONTENT_BYTES..], *b"\x3d\xb9\x11\x78abcd");
    }

    #[test]
    fn a_page_is_valid_only_where_it_was_written() {
        assert!(ID.verify(&mut first_page(), FileKind::Database, 0));
        assert!(!ID.verify(&mut first_page(), FileKind::Database, PAGE_BYTES as u64));
        assert!(!ID.verify(&mut first_page(), FileKind::Wal, 0));
        assert!(!DatabaseId(*b"abce").verify(&mut first_page(), FileKind::Database, 0));
        assert!(!ID.verify(&mut [0; PAGE_BYTES], FileKind::Database, 0));
    }

    #[test]
    fn no_damaged_byte_of_the_first_page_turns_verification_off() {
        for offset in 0..PAGE_BYTES {
            let mut page = first_page();
            page[offset] ^= 8;
            let id = DatabaseId::of_first_page(&page).expect("it has checksums");
            let is_id = offset >= PAGE_BYTES - 4;
            assert!(is_id && id != ID || !id.verify(&mut page, FileKind::Database, 0), "{offset}");
        }
    }
}
