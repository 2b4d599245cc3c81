//! The checks of revisions, history and scans.

use aspen_core::{
    Consistency, KeyRange, Projection, ReadRequest, Revision, ScanOrder, ScanRequest,
};

use super::{Checked, Subject, expect};

impl Subject {
    pub(super) async fn revisions(&self) -> Checked {
        let first = self.write(vec![self.put("a", "1")?, self.put("b", "1")?]).await?;
        let second = self.write(vec![self.put("a", "2")?]).await?;
        expect("a later write has a higher revision", second > first, true)?;
        self.expect_counters("a", (2, first, second)).await?;
        self.expect_counters("b", (1, first, first)).await?;
        self.write(vec![self.delete("a")?]).await?;
        let last = self.write(vec![self.put("a", "3")?]).await?;
        self.expect_counters("a", (1, last, last)).await?;
        let (keys, consistency) = (vec![self.key("b")?, self.key("a")?], Consistency::Linearizable);
        let reply = self.store.read(ReadRequest { keys, consistency }).await?;
        expect(
            "the order of a read's values",
            self.text(reply.values.iter().flatten()),
            "b=1 a=3",
        )?;
        let nothing = ScanRequest::new(KeyRange::single(&self.key("absent")?));
        let is_newest = self.store.scan(nothing).await?.revision >= last;
        expect("an empty page has the newest revision", is_newest, true)?;
        let mut keys = vec![self.key("absent")?];
        // Among several shards, only a key selects one.
        keys.retain(|_| self.store.sole_shard(&KeyRange::all()).is_none());
        let reply =
            self.store.read(ReadRequest { keys, consistency: Consistency::Linearizable }).await?;
        expect("a read that finds nothing has the newest revision", reply.revision >= last, true)
    }

    async fn expect_counters(&self, name: &str, expected: (u64, Revision, Revision)) -> Checked {
        let entry = self.store.get(self.key(name)?).await?;
        let found = entry.map(|it| (it.version, it.create_revision, it.mod_revision));
        expect("a key's version, create_revision and mod_revision", found, Some(expected))
    }

    pub(super) async fn history(&self) -> Checked {
        let first = self.write(vec![self.put("a", "1")?, self.put("b", "1")?]).await?;
        let changes = vec![self.put("a", "2")?, self.delete("b")?, self.put("c", "2")?];
        let second = self.write(changes).await?;
        self.write(vec![self.delete("a")?, self.put("b", "3")?]).await?;
        for (at, expected) in [(first, "a=1 b=1"), (second, "a=2 c=2")] {
            let consistency = Consistency::AtRevision(at);
            let keys = vec![self.key("a")?, self.key("b")?, self.key("c")?];
            let reply = self.store.read(ReadRequest { keys, consistency }).await?;
            expect("a read of the past", self.text(reply.values.iter().flatten()), expected)?;
            let page = self
                .store
                .scan(ScanRequest { consistency, ..ScanRequest::new(self.range()) })
                .await?;
            expect("a scan of the past", self.text(&page.entries), expected)?;
            expect("the revisions of those replies", (reply.revision, page.revision), (at, at))?;
        }
        let consistency = Consistency::AtRevision(Revision::new(second.get() + (1 << 40)));
        let read = self.store.read(ReadRequest { keys: vec![self.key("b")?], consistency }).await;
        expect("a read of a future revision", read.ok(), None)
    }

    pub(super) async fn page_limits(&self) -> Checked {
        self.write(vec![self.put("é", "1")?, self.put("z", "1")?]).await?;
        let all = ScanRequest::new(self.range());
        let page = self.store.scan(ScanRequest { limit: 2, ..all.clone() }).await?;
        expect("the order of bytes", self.text(&page.entries), "z=1 \\xc3\\xa9=1")?;
        expect("the cursor of a last page that is full", page.cursor, None)?;
        expect("the count of a page", page.count, 2)?;
        let page = self.store.scan(ScanRequest { bytes_max: 1, ..all }).await?;
        expect("a page of one byte has one entry", self.text(&page.entries), "z=1")?;
        expect("that page has a cursor", page.cursor.is_some(), true)
    }

    pub(super) async fn scans(&self) -> Checked {
        let puts = ["b", "a", "ab", "c"].map(|name| self.put(name, "1"));
        self.write(puts.into_iter().collect::<Checked<_>>()?).await?;
        let all = ScanRequest::new(self.range());
        let page = self
            .store
            .scan(ScanRequest { projection: Projection::KeysOnly, ..all.clone() })
            .await?;
        expect("a scan of keys", self.text(&page.entries), "a= ab= b= c=")?;
        let count = ScanRequest { projection: Projection::CountOnly, limit: 1, ..all.clone() };
        expect("a count", self.store.scan(count).await?.count, 4)?;
        let range = KeyRange::half_open(self.key("ab")?.into_bytes(), self.key("c")?.into_bytes());
        let page = self.store.scan(ScanRequest::new(range)).await?;
        expect("a range, without its end", self.text(&page.entries), "ab=1 b=1")?;
        for (order, pages) in [
            (ScanOrder::Forward, ["a=1 ab=1 b=1", "c=1"]),
            (ScanOrder::Reverse, ["c=1 b=1 ab=1", "a=1"]),
        ] {
            let request = ScanRequest { order, limit: 3, ..all.clone() };
            let page = self.store.scan(request.clone()).await?;
            expect("a first page", self.text(&page.entries), pages[0])?;
            self.write(vec![self.put("0", "2")?, self.put("d", "2")?]).await?;
            let page = self.store.scan(ScanRequest { cursor: page.cursor, ..request }).await?;
            expect("a later page, without later writes", self.text(&page.entries), pages[1])?;
            expect("the cursor of the last page", page.cursor, None)?;
            self.write(vec![self.delete("0")?, self.delete("d")?]).await?;
        }
        Ok(())
    }
}
