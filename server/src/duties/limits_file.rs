//! Applies changes to `--limits-file`.
//!
//! The file is polled, which also works for a mounted ConfigMap and for an embedded member.
use std::sync::Arc;
use std::time::Duration;

use crate::config::LimitLists;
use crate::member::core::Core;
use crate::runtime::spawn_blocking;

const INTERVAL: Duration = Duration::from_millis(500);

pub(crate) async fn run(core: Arc<Core>) {
    let config = &core.config().limits;
    let Some(path) = &config.limits_file else {
        return;
    };
    let mut handled = Ok(LimitLists {
        rates: config.user_rate_limits.clone(),
        quotas: config.prefix_quotas.clone(),
    });
    let mut previous = handled.clone();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let path = path.clone();
        let Ok(read) = spawn_blocking(move || LimitLists::load(&path)).await else {
            return;
        };
        // Two reads must agree, because a half-written file can be valid.
        if read == previous && read != handled {
            apply(&core, &read);
            handled.clone_from(&read);
        }
        previous = read;
    }
}

fn apply(core: &Core, read: &Result<LimitLists, String>) {
    match read {
        Ok(lists) => {
            core.admission().rates.set(&lists.rates);
            core.admission().prefixes.set(&lists.quotas);
            tracing::info!(
                user_rate_limit = ?lists.rates,
                prefix_quota = ?lists.quotas,
                "reloaded the limits file"
            );
        }
        Err(error) => {
            tracing::error!(%error, "keeping the previous limits; fix the file before the next restart");
        }
    }
    core.metrics()
        .admission()
        .limits_file_invalid
        .set(i64::from(read.is_err()));
}
