use std::os::unix::fs::PermissionsExt as _;

use super::*;
use crate::read_certificates;

fn hosts() -> Vec<String> {
    ["127.0.0.1", "localhost"].map(str::to_owned).to_vec()
}

#[test]
fn a_certificate_is_made_once_and_kept() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("data/fixtures/peer");
    let files = self_signed(&dir, &hosts(), 1).unwrap();
    assert_eq!(files.cert, dir.join("cert.pem"));
    assert_eq!(files.key, dir.join("key.pem"));
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&files.key), 0o600);
    assert_eq!(mode(&parent.path().join("data")), 0o700);

    let certificate = read_certificates(&files.cert).unwrap().remove(0);
    assert_eq!(certificate.common_name(), None);
    for host in hosts() {
        certificate.extensions.names.verify_host(&host).unwrap();
    }

    let before = fs::read(&files.cert).unwrap();
    self_signed(&dir, &[], 9).unwrap();
    assert_eq!(fs::read(&files.cert).unwrap(), before);
    // One alone is of no use.
    fs::remove_file(&files.key).unwrap();
    self_signed(&dir, &hosts(), 1).unwrap();
    assert_ne!(fs::read(&files.cert).unwrap(), before);
}

#[tokio::test]
async fn both_sides_take_what_was_made() {
    let dir = tempfile::tempdir().unwrap();
    let files = self_signed(dir.path(), &hosts(), 1).unwrap();
    let (near, far) = tokio::io::duplex(1 << 14);
    let (client, server) = (files.client().unwrap(), files.server(&[]).unwrap());
    let (client, server) =
        tokio::join!(client.connect("elsewhere", near), server.accept(far, None));
    client.unwrap();
    server.unwrap();
}

#[test]
fn a_validity_that_no_certificate_can_have_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    for years in [0, 1001, u32::MAX] {
        let refused = self_signed(dir.path(), &[], years).unwrap_err();
        assert!(matches!(refused, TlsError::Validity(_)), "{refused}");
    }
    assert!(fs::read_dir(dir.path()).unwrap().next().is_none());
    self_signed(dir.path(), &[], MAX_YEARS).unwrap();
}
