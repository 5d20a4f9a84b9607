//! `certs`: a CA for one cluster, kept in a directory.
//!
//! Commands check all their input before they write. A renewal keeps the key and replaces a single file, so a running
//! member never reads a certificate that does not match its key.
use std::collections::HashSet;
use std::fs::DirBuilder;
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt as _;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail, ensure};
use chrono::{DateTime, SecondsFormat, Utc};
use serde_json::json;
use varve_tls::directory::MEMBER_HOST;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

use super::exit::{bad_arguments, bad_feature};
use super::print::Format;
use crate::console::Console;
use crate::table::Table;

pub(super) mod args;
mod ca;
mod der;
mod directory;

use args::{CertsCommand, Create, Renew};
use ca::Ca;
use directory::Directory;

/// The name of the CA's files.
const CA: &str = "ca";
const DEFAULT_CA_DAYS: u32 = 3650;
const INTERMEDIATE_ADVICE: &str = "have its issuer renew the CA, and replace ca.crt";

pub(super) fn run(command: &CertsCommand, format: Format, console: &mut Console<'_>) -> Result<()> {
    if format == Format::Fields {
        return Err(bad_feature(
            "certs commands support the output formats simple, table and json",
        ));
    }
    match command {
        CertsCommand::Create(args) => {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&args.dir)
                .with_context(|| format!("failed to create {}", args.dir.display()))?;
            let dir = Directory::open(&args.dir)?;
            print(&dir, &create(&dir, args, console)?, format, console)
        }
        CertsCommand::Renew(args) => {
            let dir = Directory::open(&args.dir)?;
            print(&dir, &renew(&dir, args, console)?, format, console)
        }
        CertsCommand::List { dir: path } => {
            let dir = Directory::open(path)?;
            let names = dir.names()?;
            ensure!(!names.is_empty(), "{} has no .crt files", path.display());
            print(&dir, &names, format, console)
        }
    }
}

/// Returns the names of the new certificates.
fn create(dir: &Directory<'_>, args: &Create, console: &mut Console<'_>) -> Result<Vec<String>> {
    let subjects = args
        .member
        .iter()
        .chain(&args.client)
        .chain(&args.password_client);
    let mut seen = HashSet::new();
    for name in subjects.clone().map(|subject| &subject.name) {
        if !seen.insert(name) {
            return Err(bad_arguments(format!("the name {name} is given twice")));
        }
        if let Some(path) = dir.existing(name) {
            ensure!(
                path == dir.certificate(name),
                "{} already exists without a certificate; delete it to issue one",
                path.display()
            );
            bail!(
                "{} already exists; use `certs renew`, or delete the certificate and its key to reissue them",
                path.display()
            );
        }
    }
    let mut created = Vec::new();
    if dir.existing(CA).is_none() {
        ensure!(
            dir.names()?.is_empty(),
            "{} has certificates but no CA; add their ca.crt and ca.key, or use a new directory",
            args.dir.display()
        );
        let days = args.validity.ca_days.unwrap_or(DEFAULT_CA_DAYS);
        dir.add(CA, &Ca::generate(in_days(days))?)?;
        created.push(CA.to_owned());
    } else if args.validity.ca_days.is_some() {
        return Err(bad_arguments(
            "--ca-days applies only to a new CA; extend this one with `certs renew DIR ca --ca-days N`",
        ));
    } else if seen.is_empty() {
        return Err(bad_arguments(
            "the CA already exists; pass --member or --client",
        ));
    }
    let ca = dir.ca()?;
    let mut issued = Vec::new();
    for subject in subjects {
        let expiry = leaf_expiry(&ca, &subject.name, args.validity.days, console)?;
        let context = || format!("failed to issue a certificate for {}", subject.name);
        issued.push((
            &subject.name,
            ca.issue(subject, expiry).with_context(context)?,
        ));
    }
    if issued.len() > args.member.len()
        && let Some(name) = dir.pin_only_client()?
    {
        console.note(&format_args!(
            "without --cert-name, varvectl keeps using {name}, as the file default-client says"
        ))?;
    }
    for (name, issued) in issued {
        if issued.lacks_member_host {
            console.note(&format_args!(
                "the CA's name constraints exclude {MEMBER_HOST}, so {name}.crt needs --peer-cert-allowed-hostname with \
                 --certs-dir; set it to a DNS name that all members' certificates have"
            ))?;
        }
        dir.add(name, &issued)?;
        created.push(name.clone());
    }
    Ok(created)
}

/// Returns the names of the renewed certificates.
fn renew(dir: &Directory<'_>, args: &Renew, console: &mut Console<'_>) -> Result<Vec<String>> {
    let mut ca = dir.ca()?;
    if args.names.iter().any(|name| name == CA) {
        ensure!(
            ca.is_root(),
            "an intermediate CA cannot renew itself; {INTERMEDIATE_ADVICE}"
        );
        ca.expiry = in_days(args.ca_days.unwrap_or(ca.days));
    } else if args.ca_days.is_some() {
        return Err(bad_arguments(
            "--ca-days needs the name ca, as in `certs renew DIR ca`",
        ));
    }
    let renews_all = args.names.is_empty();
    if args.days.is_some() && !renews_all && args.names.iter().all(|name| name == CA) {
        return Err(bad_arguments(
            "--days does not apply to the CA; use --ca-days",
        ));
    }
    let names = if renews_all {
        dir.names()?
    } else {
        args.names.clone()
    };
    let mut renewed = Vec::new();
    for name in names {
        let file = dir.read(&name)?;
        let mut chain = file.certificates()?;
        let old = chain.remove(0);
        if renews_all && old.is_ca() {
            continue;
        }
        let context = || format!("failed to renew {}", file.path.display());
        ensure!(
            file.blocks.len() == chain.len() + 1
                && chain.iter().all(|issuer| issuer.is_ca() && !old.is_ca()),
            "{}: the file must contain one certificate, a leaf's chain, and nothing else",
            context()
        );
        let expiry = if name == CA {
            ca.expiry
        } else {
            let days = args.days.unwrap_or_else(|| ca::days(&old));
            leaf_expiry(&ca, &name, days, console)?
        };
        renewed.push((name, ca.renew(&old, &chain, expiry).with_context(context)?));
    }
    ensure!(
        !renewed.is_empty(),
        "{} has no member or client certificates",
        args.dir.display()
    );
    renewed
        .into_iter()
        .map(|(name, text)| dir.replace(&name, &text).map(|()| name))
        .collect()
}

fn in_days(days: u32) -> SystemTime {
    // X.509 dates end with the year 9999.
    let latest = SystemTime::UNIX_EPOCH + Duration::from_secs(253_402_300_799);
    latest.min(SystemTime::now() + Duration::from_hours(24) * days)
}

/// A certificate is unusable after its CA expires, so it never claims a later date.
fn leaf_expiry(ca: &Ca, name: &str, days: u32, console: &mut Console<'_>) -> Result<SystemTime> {
    let advice = if ca.is_root() {
        "extend the CA with `varveutl certs renew DIR ca`"
    } else {
        INTERMEDIATE_ADVICE
    };
    let (requested, limit) = (in_days(days), rfc3339(ca.expiry));
    ensure!(
        ca.expiry > SystemTime::now(),
        "the CA expired at {limit}; {advice}"
    );
    if requested > ca.expiry {
        console.note(&format_args!(
            "{name}.crt expires with the CA at {limit}; {advice}, then renew {name} with --days {days}"
        ))?;
    }
    Ok(requested.min(ca.expiry))
}

fn rfc3339(time: SystemTime) -> String {
    DateTime::<Utc>::from(time).to_rfc3339_opts(SecondsFormat::Secs, true)
}

fn print(
    dir: &Directory<'_>,
    names: &[String],
    format: Format,
    console: &mut Console<'_>,
) -> Result<()> {
    let mut table = Table::new(["file", "kind", "expires", "hosts"]);
    let mut rows = Vec::new();
    for name in names {
        let file = dir.read(name)?;
        for certificate in file.certificates()? {
            let hosts = hosts(&certificate);
            let kind = match (certificate.is_ca(), hosts.is_empty()) {
                (true, _) => "CA",
                (false, false) => "member",
                (false, true) => "client",
            };
            let (path, expires) = (
                file.path.display().to_string(),
                rfc3339(ca::expiry(&certificate)),
            );
            rows.push(json!({ "file": path, "kind": kind, "expires": expires, "hosts": hosts }));
            let cells = [path, kind.to_owned(), expires, hosts.join(" ")];
            table.row(cells.map(|cell| varve_syntax::escape(&cell)));
        }
    }
    match format {
        Format::Json => writeln!(console.out, "{}", json!({ "certificates": rows }))?,
        Format::Table => write!(console.out, "{table}")?,
        Format::Simple | Format::Fields => {
            for line in table.plain() {
                writeln!(console.out, "{}", line.trim_end_matches(", "))?;
            }
        }
    }
    Ok(())
}

fn hosts(certificate: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(names)) = certificate.subject_alternative_name() else {
        return Vec::new();
    };
    let host = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) if name != MEMBER_HOST => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => <[u8; 4]>::try_from(bytes)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
            .ok()
            .map(|ip| ip.to_string()),
        _ => None,
    };
    names.value.general_names.iter().filter_map(host).collect()
}
