//! Servers that lose responses, throttle, protect their objects or deviate from S3.

use std::collections::BTreeSet;

use aspen_tests::ProcessCluster;

use super::mock::{MockBucket, MockS3, S3Request, S3Response, failure, ok, refusal};
use super::{environment, fill_two_parts};
use crate::backup_job::next_restore_point;
use crate::shell::{aspen, eventually, output, read, with};

/// Requires checksums, never overwrites, loses every confirmation and sends ranges with status 200.
fn difficult(bucket: &mut MockBucket, request: &S3Request) -> S3Response {
    let existed = bucket.objects.contains_key(&request.key);
    if request.method == "PUT" && request.field("x-amz-checksum-sha256").is_none() {
        return refusal(400, "InvalidRequest");
    }
    if request.method == "PUT" && existed && request.field("if-none-match").is_none() {
        return refusal(403, "AccessDenied");
    }
    let response = bucket.respond(request);
    if existed != bucket.objects.contains_key(&request.key) {
        return refusal(502, "");
    }
    S3Response { status: if response.status == 206 { 200 } else { response.status }, ..response }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_an_upload_succeeds_exactly_if_the_server_has_stored_it() {
    let (cluster, server) = (ProcessCluster::start(1).await, MockS3::start(difficult));
    let back_up = |server: &MockS3, name: &str| {
        server.aspen(&cluster.ticket(), &format!("backup s3://backups/{name}"))
    };
    output(&mut back_up(&server, "small")).unwrap();
    // The stored backup has the same length, but is another one.
    with("access is denied", failure(&mut back_up(&server, "small"))).unwrap();

    fill_two_parts(&cluster).await;
    output(&mut back_up(&server, "large")).unwrap();
    assert_eq!(server.bucket.lock().uploads_begun, 2, "one without checksums, and one with them");
    output(&mut server.aspen("", "backup inspect s3://backups/large")).unwrap();

    let forgetful = MockS3::start(|bucket, request| {
        let completes = request.method == "POST" && request.field("uploadId").is_some();
        if completes { refusal(404, "NoSuchUpload") } else { bucket.respond(request) }
    });
    forgetful.bucket.lock().objects = server.bucket.lock().objects.clone();
    with("dropped the upload", failure(&mut back_up(&forgetful, "large"))).unwrap();
}

async fn start_job(server: &MockS3, flags: &'static str) -> ProcessCluster {
    let flags = move |_| {
        flags.split(' ').chain(["--backup-to", "s3://backups/job"]).map(str::to_owned).collect()
    };
    let mut cluster = ProcessCluster::new(flags).with_environment(environment(server.address));
    cluster.launch(1).await;
    // The job does not back up a cluster that was never written to.
    eventually(|| output(&mut aspen(&cluster.ticket(), "kv set first key")));
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn process_the_job_prunes_a_difficult_bucket_once_its_locks_expire() {
    let mut unlocked = BTreeSet::new();
    let server = MockS3::start(move |bucket, request| {
        if request.method == "DELETE" && unlocked.insert(request.key.clone()) {
            return refusal(403, "ObjectLockedByBucketPolicy");
        }
        difficult(bucket, request)
    });
    let cluster = start_job(&server, "--backup-every-ms 1000 --backup-keep-ms 1").await;
    let oldest = || server.bucket.lock().objects.keys().find(|key| key.contains("base-")).cloned();
    let first = eventually(|| oldest().ok_or("no backup".to_owned()));
    eventually(|| {
        output(&mut aspen(&cluster.ticket(), "kv set k v"))?;
        (oldest().unwrap() != first).then_some(()).ok_or(format!("{first} is still there"))
    });
    next_restore_point(&cluster.ticket());
    let log = read(&cluster.node_directory(1).join("log")).unwrap();
    assert!(!log.contains("another writer") && !log.contains("remove old"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "outlasts the job's retry period"]
async fn process_the_job_repeats_only_the_part_that_failed_late() {
    let mut has_failed = false;
    let server = MockS3::start(move |bucket, request| {
        if request.field("partNumber") != Some("2") || std::mem::replace(&mut has_failed, true) {
            return bucket.respond(request);
        }
        std::thread::sleep(std::time::Duration::from_secs(21));
        refusal(500, "InternalError")
    });
    let cluster = start_job(&server, "--backup-every-ms 1000").await;
    fill_two_parts(&cluster).await;
    next_restore_point(&cluster.ticket());
    let bucket = server.bucket.lock();
    let completed = bucket.objects.values().filter(|bytes| bytes.len() > 16 << 20).count();
    assert!(completed > 0 && completed == bucket.uploads_begun);
}

#[tokio::test(flavor = "multi_thread")]
async fn process_a_throttled_listing_continues_at_its_page() {
    let cluster = ProcessCluster::start(1).await;
    let server = MockS3::start(|bucket, request| {
        if bucket.requests % 4 == 0 { refusal(503, "SlowDown") } else { bucket.respond(request) }
    });
    let name = "s3://backups/all/base-00000000000001-00000000.aspen";
    output(&mut server.aspen(&cluster.ticket(), &format!("backup {name}"))).unwrap();
    server.bucket.lock().objects.extend((0..8).map(|number| (format!("all/{number}"), vec![0])));
    with("intact", output(&mut server.aspen("", "backup inspect s3://backups/all/")).unwrap())
        .unwrap();
}

#[test]
fn process_a_permanent_error_ends_the_retries_with_its_cause() {
    for (status, code, cause) in [
        (403, "InvalidObjectState", "archived"),
        (403, "RequestTimeTooSkewed", "clock"),
        (400, "ExpiredToken", "expired"),
        (301, "PermanentRedirect", "AWS_REGION"),
        (409, "InvalidBucketState", "InvalidBucketState"),
        (200, "", "non-partial response"),
    ] {
        let server = MockS3::start(move |bucket, request| match request.field("range") {
            None => bucket.respond(request),
            Some(_) if status == 200 => ok(vec![0; 200_000]),
            Some(_) => refusal(status, code),
        });
        let said = failure(&mut server.aspen("", "backup inspect s3://backups/one"));
        assert!(said.contains(cause) && said.contains("s3://backups/one"), "{said}");
        assert!(server.bucket.lock().requests < 16, "{said}");
    }
}

#[test]
fn process_a_short_or_empty_object_is_read_even_if_the_range_is_ignored() {
    for (ignores_range, len_bytes) in [(false, 0), (true, 0), (true, 100)] {
        let server = MockS3::start(move |bucket, request| match bucket.objects.get(&request.key) {
            Some(bytes) if ignores_range => ok(bytes.clone()),
            _ => bucket.respond(request),
        });
        server.bucket.lock().objects.insert("one".to_owned(), vec![0; len_bytes]);
        with("damaged", failure(&mut server.aspen("", "backup inspect s3://backups/one"))).unwrap();
    }
}
