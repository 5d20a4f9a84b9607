use varve_proto::membershippb::{ClusterVersionSetRequest, DowngradeInfoSetRequest};

use super::*;

fn entry(request: &InternalRaftRequest) -> Entry {
    Entry {
        data: Some(request.encode_to_vec().into()),
        ..Entry::default()
    }
}

fn set(version: &str) -> Entry {
    entry(&InternalRaftRequest {
        cluster_version_set: Some(ClusterVersionSetRequest {
            ver: version.to_owned(),
        }),
        ..InternalRaftRequest::default()
    })
}

fn downgrade(enabled: bool) -> Entry {
    entry(&InternalRaftRequest {
        downgrade_info_set: Some(DowngradeInfoSetRequest {
            enabled,
            ver: "3.5.0".to_owned(),
        }),
        ..InternalRaftRequest::default()
    })
}

#[test]
fn a_cluster_is_raised_again_only_when_its_downgrade_is_over() {
    let mut versions = Versions::default();
    for entry in [set("3.6.0"), downgrade(true), set("3.5.0")] {
        versions.applied(&entry).unwrap();
    }
    let raised = versions.applied(&set("3.6.0")).unwrap_err();
    assert_eq!(raised.property, Property::Downgrades);

    versions.applied(&downgrade(false)).unwrap();
    versions.applied(&set("3.6.0")).unwrap();
}
