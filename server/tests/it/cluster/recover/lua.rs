//! Lua's JSON encoder keeps 14 digits of a number, and APISIX sends its revisions that way.
use super::*;

#[test]
#[ignore = "needs Lua (lua5.1, lua-cjson) and curl"]
fn a_lua_client_watches_and_swaps_after_a_recovery() {
    let mut group = cluster(1, false, &[]);
    group.seats[0].stop();
    recover(&mut group, &[]);
    let mut lua = Command::new("lua5.1");
    lua.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/cluster/recover/client.lua"));
    let output = finish(lua.arg(group.seats[0].client_url()), 0);
    assert_eq!(output, "swapped and watched 3 times\n");
}
