//! The overview's members and production checklist.
use crate::visitor::Visitor;

#[tokio::test]
async fn it_shows_sorted_members_versions_quotas_and_backups() {
    let builder = varve_server::Server::builder().temporary();
    let builder = builder.flag("quota-backend-bytes", 1_u64 << 30);
    let servers = builder.start_cluster(3).unwrap();
    for server in &servers {
        server.ready().await.unwrap();
    }
    let address = servers[0].client_url().address().to_owned();
    let mut visitor = Visitor::new(&address);
    let version = concat!("Varve ", env!("CARGO_PKG_VERSION"));
    let page = visitor
        .until("", |page| page.html.matches(version).count() == 3)
        .await;
    let rows = page.html.split("<th scope=\"row\">").skip(1);
    let names: Vec<_> = rows.map(|row| &row[..2]).collect();
    assert!(names.len() == 3 && names.is_sorted(), "{names:?}");
    assert_eq!(page.html.matches("0% of 1.0 GiB").count(), 3, "{page:?}");

    // Advice is not among the issues that need attention.
    let (state, checklist) = page.html.split_once("Production checklist").unwrap();
    assert!(
        checklist.contains("Backups could not be confirmed"),
        "{page:?}"
    );
    assert!(!state.contains("Backups"), "{page:?}");

    let config = varve_client::Config::new([servers[2].client_url().address()]);
    let client = varve_client::Client::new(&config).unwrap();
    let mut snapshot = client.snapshot().await.unwrap();
    while snapshot.next().await.unwrap().is_some() {}
    visitor
        .until("", |page| page.has("a client downloaded a snapshot"))
        .await;
}

#[tokio::test]
async fn the_alarms_of_all_members_are_one_issue() {
    use varve_client::proto::etcdserverpb::{
        AlarmRequest, AlarmType, MemberListRequest, alarm_request::AlarmAction,
    };

    let servers = varve_server::Server::builder()
        .temporary()
        .start_cluster(3)
        .unwrap();
    servers[0].ready().await.unwrap();
    let client = servers[0].client();
    for member in client
        .member_list(MemberListRequest::default())
        .await
        .unwrap()
        .members
    {
        let request = AlarmRequest {
            action: AlarmAction::Activate.into(),
            member_id: member.id,
            alarm: AlarmType::Nospace.into(),
        };
        client.alarm(request).await.unwrap();
    }
    let mut visitor = Visitor::new(servers[0].client_url().address());
    let page = visitor
        .until("", |page| {
            page.html.matches("exceeded its storage quota").count() == 3
        })
        .await;
    assert_eq!(
        page.html.matches("The cluster rejects writes").count(),
        1,
        "{page:?}"
    );
}
