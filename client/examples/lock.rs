//! One at a time: `cargo run -p varve-client --example lock -- 127.0.0.1:2379`, several times at once.
#![expect(clippy::print_stdout, reason = "a program that says something")]
use varve_client::proto::etcdserverpb::TxnRequest;
use varve_client::{Client, Config, Error, LockGuard, Mutex, Operation as _, Session, put};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = Client::new(&Config::new(std::env::args().skip(1)))?;
    // If this program dies, others wait for ten seconds.
    let session = Session::new(&client, 10).await?;
    let mutex = Mutex::new(&session, "locks/report");
    let lock = mutex.lock().await?;
    println!("{:?} is ours", lock.key());
    tokio::select! {
        () = lock.lost() => println!("lost the lock; another client may hold it"),
        written = write_report(&client, &lock) => println!("written: {}", written?),
    }
    lock.unlock().await?;
    session.close().await
}

/// A write that takes effect only while the lock is held, even if this program was stopped for an hour before it.
async fn write_report(client: &Client, lock: &LockGuard) -> Result<bool, Error> {
    let request = TxnRequest {
        compare: vec![lock.is_owner()],
        success: vec![put("report", "all is well").operation()],
        ..Default::default()
    };
    Ok(client.txn(request).await?.succeeded)
}
