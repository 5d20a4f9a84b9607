//! Many calls of one kind, for measuring: `cargo run -rp varve-client --example calls -- 127.0.0.1:2379 put 100000 64`.
//!
//! The fourth argument is the number of concurrent requests, and the fifth the number of threads. The default of one
//! avoids cross-thread wakeups.
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::runtime::Builder;
use varve_client::{Client, Config};

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let number = |at: usize| args.get(at).and_then(|n| n.parse().ok()).unwrap_or(1);
    let mut runtime = match number(4) {
        1 => Builder::new_current_thread(),
        _ => Builder::new_multi_thread(),
    };
    let runtime = runtime.worker_threads(number(4)).enable_all().build()?;
    let is_put = args.get(1).is_none_or(|kind| kind == "put");
    runtime.block_on(call(args.first().cloned(), is_put, number(2), number(3)))
}

async fn call(
    endpoint: Option<String>,
    is_put: bool,
    calls: usize,
    callers: usize,
) -> Result<(), Box<dyn Error>> {
    let client = Client::new(&Config::new(endpoint))?;
    client.put("bench/key/00", vec![b'v'; 256]).await?;
    let (next, mut tasks) = (Arc::new(AtomicUsize::new(0)), Vec::new());
    for _ in 0..callers {
        let (client, next) = (client.clone(), Arc::clone(&next));
        tasks.push(tokio::spawn(async move {
            while next.fetch_add(1, Ordering::Relaxed) < calls {
                if is_put {
                    client.put("bench/key/00", vec![b'v'; 256]).await?;
                } else {
                    client.get("bench/key/00").await?;
                }
            }
            Ok::<_, varve_client::Error>(())
        }));
    }
    for task in tasks {
        task.await??;
    }
    Ok(())
}
