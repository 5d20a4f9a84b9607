//! A three-member cluster inside one program: `cargo run -p varve-server --example embedded`.
use varve_server::Server;

#[expect(clippy::print_stdout, reason = "an example shows what it does")]
#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Server::builder().temporary().start_cluster(3)?;
    for member in &cluster {
        member.ready().await?;
        println!("{} serves on {}", member.name(), member.client_url());
    }
    cluster[0].client().put("color", "blue").await?;
    let response = cluster[2].client().get("color").await?;
    println!("m2 reads {:?}", response.kvs[0].value);
    for member in cluster {
        member.shutdown()?;
    }
    Ok(())
}
