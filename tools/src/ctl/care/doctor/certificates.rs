//! When the certificates expire that the members present, and those that this client uses.
use std::time::SystemTime;

use varve_diagnosis::{Finding, check_expiry};
use varve_survey::Seen;
use varve_tls::directory::expiry;
use x509_parser::parse_x509_certificate;

use super::report::Report;
use crate::ctl::failure::Failure;
use crate::ctl::line::global::Global;

const DAY: i64 = 24 * 60 * 60;
/// Days before the end in which there is time to act without haste.
const WARNING_DAYS: i64 = 30;

pub(super) fn judge(seen: &[Seen], report: &mut Report) {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let now = now.map_or(0, |since| {
        i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
    });
    let mut least = None;
    for member in seen {
        let Ok(reply) = &member.reply else { continue };
        let ends = reply.certificates.iter().filter_map(|der| end(der));
        let Some(end) = ends.min() else { continue };
        let days = (end - now).div_euclid(DAY);
        least = Some(least.map_or(days, |least: i64| least.min(days)));
        if days < WARNING_DAYS {
            let name = member.name();
            let found = Finding::bad(
                format!("Member {name}: a certificate expires in {days} day(s)"),
                "",
            );
            report.add(found.step(
                "Renew the certificate and replace the file. Members reload it without a restart.",
            ));
        }
    }
    if let Some(days) = least.filter(|days| *days >= WARNING_DAYS) {
        report.good(format!(
            "Server certificates are valid for at least {days} more days"
        ));
    }
}

/// Checks this client's certificate and CA bundle. Returns whether its certificate has expired.
pub(super) fn judge_own(global: &Global, report: &mut Report) -> Result<bool, Failure> {
    let files = global.tls()?.unwrap_or_default();
    let cert = Some(files.cert).filter(|path| !path.as_os_str().is_empty());
    let [own, _] = [cert, files.trusted_ca].map(|path| {
        let path = path?;
        // A pipe cannot be read again.
        let end = path.is_file().then(|| expiry(&path)).flatten();
        report.add(check_expiry("This client", &path, end).unwrap_or_else(|| {
            let path = path.display();
            Finding::good(format!("This client: {path} is valid for at least 30 days"))
        }));
        end
    });
    Ok(own.is_some_and(|end| end < SystemTime::now()))
}

/// The last second of a certificate, since 1970.
fn end(der: &[u8]) -> Option<i64> {
    let (_, certificate) = parse_x509_certificate(der).ok()?;
    Some(certificate.validity().not_after.timestamp())
}
