//! A member that finds its discovered cluster full becomes a proxy, and stays one.
use super::ask;
use crate::harness::{CLIENT_PORT, Member, scratch};

#[test]
fn a_fallback_proxy_restarts_on_its_own_directory() {
    let dirs = [scratch(), scratch(), scratch()];
    let [mut service, mut first, mut late] = dirs.each_ref().map(|dir| Member::new(dir.path()));
    service.flags.push("--enable-v2".to_owned());
    let running = service.start();
    let size = ask(
        service.address,
        CLIENT_PORT,
        "PUT",
        "/v2/keys/t/_config/size",
        "value=1",
    );
    assert_eq!(size.0, 201);
    let discovery = format!("--discovery={}/v2/keys/t", running.url());
    for member in [&mut first, &mut late] {
        let flags = [
            "--enable-v2",
            "--initial-cluster=",
            "--discovery-fallback=proxy",
            &discovery,
        ];
        member.flags.extend(flags.map(str::to_owned));
    }
    let member = first.start();
    for _ in 0..2 {
        let proxy = late.start();
        let endpoints = proxy.get("/v2/config/local/proxy").unwrap();
        assert!(endpoints.contains(&member.url()), "{endpoints}");
        proxy.kill();
    }

    // A stray proxy directory must not hide a member's data.
    member.stop();
    std::fs::create_dir(first.data_dir.join("proxy")).unwrap();
    assert!(first.start_refused().output.contains("proxy"));
}
