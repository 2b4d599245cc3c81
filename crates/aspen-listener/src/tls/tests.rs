//! Which clients a trusted file admits, and which files a reload accepts.

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};
use tokio_rustls::rustls::pki_types::UnixTime;

use super::*;

type Change = fn(&mut CertificateParams);
type Holder = (rcgen::Certificate, Issuer<'static, KeyPair>);

const AUTHORITY: Change = |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
const LAST_AUTHORITY: Change = |params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
const LEAF: Change = |params| params.is_ca = IsCa::ExplicitNoCa;
const EXPIRED: Change = |params| params.not_after = date_time_ymd(2001, 1, 1);
const FUTURE: Change = |params| params.not_before = date_time_ymd(3001, 1, 1);
const ANCIENT: Change = |params| params.not_before = date_time_ymd(1960, 1, 1);
const SIGNS: Change = |params| params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
const SIGNS_DATA: Change = |params| params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
const FOR_SERVERS: Change =
    |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];

fn issue(name: &str, issuer: Option<&Holder>, changes: &[Change]) -> Holder {
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    changes.iter().for_each(|change| change(&mut params));
    let key = KeyPair::generate().unwrap();
    let certificate = match issuer {
        Some((_, issuer)) => params.signed_by(&key, issuer),
        None => params.self_signed(&key),
    };
    (certificate.unwrap(), Issuer::new(params, key))
}

fn admits(trusted: &Holder, chain: &[&Holder]) -> bool {
    let chain: Vec<_> = chain.iter().map(|holder| holder.0.der().clone()).collect();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(now_s()));
    let trust = Trust::new(vec![trusted.0.der().clone()]).unwrap();
    trust.verify_client_cert(&chain[0], &chain[1..], now).is_ok()
}

#[test]
fn only_a_current_authority_vouches_for_others() {
    // Whether the entry admits itself, a client, and a client of an intermediate authority.
    let cases: [(&[Change], [bool; 3]); 10] = [
        (&[AUTHORITY, ANCIENT], [true, true, true]),
        (&[AUTHORITY], [true, true, true]),
        (&[AUTHORITY, SIGNS], [true, true, true]),
        (&[LAST_AUTHORITY], [true, true, false]),
        (&[], [true, false, false]),
        (&[LEAF, SIGNS], [true, false, false]),
        (&[AUTHORITY, SIGNS_DATA], [true, false, false]),
        (&[AUTHORITY, EXPIRED], [false; 3]),
        (&[AUTHORITY, FUTURE], [false; 3]),
        (&[AUTHORITY, FOR_SERVERS], [false; 3]),
    ];
    for (case, (changes, expected)) in cases.into_iter().enumerate() {
        let entry = issue("entry", None, changes);
        let middle = issue("middle", Some(&entry), &[AUTHORITY]);
        let [near, far] = [&entry, &middle].map(|issuer| issue("root", Some(issuer), &[]));
        let chains: [&[&Holder]; 3] = [&[&entry], &[&near, &entry], &[&far, &middle]];
        assert_eq!(chains.map(|chain| admits(&entry, chain)), expected, "case {case}");
    }
}

#[test]
fn an_intermediate_must_be_a_current_authority_too() {
    let entry = issue("entry", None, &[AUTHORITY]);
    for changes in [[LEAF, SIGNS], [AUTHORITY, SIGNS_DATA], [AUTHORITY, EXPIRED]] {
        let middle = issue("middle", Some(&entry), &changes);
        assert!(!admits(&entry, &[&issue("root", Some(&middle), &[]), &middle]));
    }
}

#[tokio::test(start_paused = true)]
async fn expiry_is_reported_and_never_replaces_a_valid_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let write = |name, changes: &[Change]| {
        let ((certificate, issuer), path) = (issue(name, None, changes), dir.path().join(name));
        let pem = format!("\u{feff}{}{}", certificate.pem(), issuer.key().serialize_pem());
        std::fs::write(&path, pem).unwrap();
        path
    };
    let own = write("own", &[EXPIRED]);
    let tls = Tls::load(own.clone(), own, Some(write("trusted", &[]))).await.unwrap();
    let problem = async || {
        runtime::sleep(RELOAD_AFTER).await;
        tls.expiry().await.problem
    };
    assert!(problem().await.unwrap().contains("own expired at 2001-01-01"));
    write("own", &[]);
    assert_eq!(problem().await, None);
    write("own", &[EXPIRED]);
    assert_eq!(problem().await, None);
    // One bad file must not keep the former clients trusted.
    write("trusted", &[EXPIRED]);
    assert!(problem().await.unwrap().contains("trusted expired"));
}

#[tokio::test]
async fn the_expiry_of_an_intermediate_is_reported() {
    let (dir, middle) =
        (tempfile::tempdir().unwrap(), issue("middle", None, &[AUTHORITY, EXPIRED]));
    let ((own, issuer), path) = (issue("own", Some(&middle), &[]), dir.path().join("own"));
    std::fs::write(&path, own.pem() + &middle.0.pem() + &issuer.key().serialize_pem()).unwrap();
    let tls = Tls::load(path.clone(), path, None).await.unwrap();
    assert!(tls.expiry().await.problem.unwrap().contains("expired at 2001-01-01"));
}
