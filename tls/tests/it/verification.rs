//! Verdicts on certificates, and the reasons given.
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, DnValue,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, RevokedCertParams, SanType, date_time_ymd,
};
use varve_tls::{TlsFiles, TlsVersion};

use crate::pki::{Identity, handshake};

async fn connect_to_self(files: &TlsFiles, host: &str) -> Result<String, String> {
    handshake(&files.client().unwrap(), host, &files.server(&[]).unwrap()).await
}

#[tokio::test]
async fn the_limits_of_a_trusted_ca_apply_and_are_named() {
    type Edit = fn(&mut CertificateParams);
    let cases: [(Edit, &str); 5] = [
        (|ca| ca.not_after = date_time_ymd(2001, 1, 1), "has expired"),
        (
            |ca| ca.not_before = date_time_ymd(3000, 1, 1),
            "not yet valid",
        ),
        (|ca| ca.is_ca = IsCa::ExplicitNoCa, "not authorized to sign"),
        (
            |ca| ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)),
            "path length",
        ),
        (
            |ca| ca.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
            "does not allow clientAuth",
        ),
    ];
    for (edit, reason) in cases {
        let root = Identity::new("root", None, edit);
        let sub = Identity::new("sub", Some(&root), |_| {});
        let leaf = Identity::new("leaf", Some(&sub), |_| {});
        let error = connect_to_self(&leaf.trusting(&root.pem), "localhost")
            .await
            .unwrap_err();
        assert!(
            error.contains(reason) && error.contains("CN=root"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn host_names_match_as_in_go() {
    let own = Identity::new("cn.test", None, |params| {
        let names = ["a.test", "*.etcd", "a*.test", "odd name", "node.1"];
        params.subject_alt_names = names
            .map(|name| SanType::DnsName(name.try_into().unwrap()))
            .into();
        params
            .subject_alt_names
            .push(SanType::IpAddress("::1".parse().unwrap()));
    });
    let files = own.trusting(&own.pem);
    for host in [
        "A.test", "a.test.", "x_1.etcd", "odd name", "node.1", "::1", "[::1]",
    ] {
        assert_eq!(
            connect_to_self(&files, host).await.as_deref(),
            Ok("cn.test"),
            "{host}"
        );
    }
    for host in ["etcd", ".etcd", "x.y.etcd", "ab.test", "cn.test", "::2", ""] {
        let error = connect_to_self(&files, host).await.unwrap_err();
        assert!(error.contains("certificate is valid for a.test"), "{error}");
    }
}

#[tokio::test]
async fn a_common_name_is_decoded_by_its_string_type() {
    // The bytes of the second name, read as UTF-8, spell "root".
    for name in ["alice", "\u{726f}\u{6f74}"] {
        let own = Identity::new("", None, |params| {
            let value = DnValue::BmpString(name.try_into().unwrap());
            params.distinguished_name.push(DnType::CommonName, value);
        });
        assert_eq!(
            connect_to_self(&own.trusting(&own.pem), "localhost")
                .await
                .unwrap(),
            name
        );
    }
}

#[tokio::test]
async fn every_crl_in_a_file_counts() {
    let own = Identity::new("own", None, |params| params.serial_number = Some(7.into()));
    let [other, ours] = [1, 7].map(|serial: u64| {
        let time = date_time_ymd(2020, 1, 1);
        let list = CertificateRevocationListParams {
            this_update: time,
            next_update: date_time_ymd(2100, 1, 1),
            crl_number: serial.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number: serial.into(),
                revocation_time: time,
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&own.issuer).unwrap();
        (list.pem().unwrap().into_bytes(), list.der().to_vec())
    });
    let files = TlsFiles {
        crl: Some(own.path("crl")),
        ..own.trusting(&own.pem)
    };
    let cases: [([&[u8]; 2], &str); 8] = [
        ([&other.0, &other.0], "accepted"),
        ([&other.1, b"\n"], "accepted"),
        ([&other.0, &ours.0], "serial 07 revoked"),
        ([&other.1, &ours.1], "serial 07 revoked"),
        ([&other.0, &ours.0[..99]], "failed to load"),
        ([&other.1, &ours.1[..99]], "failed to load"),
        ([&other.0, &ours.1], "failed to load"),
        ([b"", b""], "failed to load"),
    ];
    for (parts, expected) in cases {
        std::fs::write(own.path("crl"), parts.concat()).unwrap();
        let outcome = connect_to_self(&files, "localhost").await.err();
        assert!(
            outcome.as_deref().unwrap_or("accepted").contains(expected),
            "{outcome:?}"
        );
    }
}

#[tokio::test]
async fn a_server_is_verified_although_it_requires_a_client_certificate() {
    let (own, other) = (Identity::root("own"), Identity::root("other"));
    for version in [TlsVersion::V12, TlsVersion::V13] {
        let files = TlsFiles {
            max_version: Some(version),
            ..own.trusting(&own.pem)
        };
        let server = files.server(&[]).unwrap();
        for (ca, host, name, is_verified) in [
            (&own, "localhost", "own", true),
            (&other, "localhost", "own", false),
            (&own, "elsewhere", "own", false),
            (&own, "localhost", "other", false),
        ] {
            let files = TlsFiles {
                trusted_ca: Some(ca.path("cert")),
                allowed_cns: vec![name.to_owned()],
                ..TlsFiles::default()
            };
            let client = files.client().unwrap();
            let (near, far) = tokio::io::duplex(1 << 16);
            let (verified, accepted) =
                tokio::join!(client.verify_server(host, near), server.accept(far, None));
            assert_eq!(verified.is_ok(), is_verified, "{version:?}: {verified:?}");
            accepted.map(drop).unwrap_err();
        }
    }
}
