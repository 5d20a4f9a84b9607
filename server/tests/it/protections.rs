//! A protection that the user asked for is enforced, or the server does not start.
mod combinations;
mod listeners;
mod passwords;
mod sources;
mod unknown_names;

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use varve_server::Config;
use varve_server::advanced::{Environment, Parsed, Run};
use varve_tls::TlsFiles;

use crate::client::block_on;
use crate::harness::scratch;

/// A member's flags, variables and configuration file.
#[derive(Clone, Debug, Default)]
struct Settings {
    args: Vec<String>,
    variables: Vec<(String, String)>,
    file: Option<String>,
}

impl Settings {
    /// A word with a dash in front is a flag, and any other `NAME=value` is a variable. An empty file is no file.
    fn new(words: &str, file: &str) -> Self {
        let mut settings = Self {
            file: Some(file.to_owned()).filter(|text| !text.is_empty()),
            ..Self::default()
        };
        for word in words.split_whitespace() {
            match word.split_once('=').filter(|_| !word.starts_with('-')) {
                Some((name, value)) => settings.variables.push((name.into(), value.into())),
                None => settings.args.push(word.to_owned()),
            }
        }
        settings
    }

    /// Writes the file to `dir`, and returns all arguments.
    fn write(&self, dir: &Path) -> Vec<String> {
        let flag = self.file.as_ref().map(|text| {
            let path = dir.join("etcd.yml");
            std::fs::write(&path, text).unwrap();
            format!("--config-file={}", path.display())
        });
        flag.into_iter().chain(self.args.clone()).collect()
    }

    fn parse(&self, dir: &Path) -> Result<Run, String> {
        let environment = Environment {
            variables: self.variables.clone(),
            default_host: None,
        };
        match Config::parse(&self.write(dir), &environment).map_err(|error| error.to_string())? {
            Parsed::Run(run) => Ok(*run),
            other => panic!("{other:?}"),
        }
    }

    fn command(&self, dir: &Path, subcommand: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_varve"));
        command.args(subcommand).args(self.write(dir));
        command.current_dir(dir).env_clear();
        command.envs(self.variables.clone());
        command
    }
}

#[track_caller]
fn accepted(words: &str, file: &str) -> Config {
    match Settings::new(words, file).parse(scratch().path()) {
        Ok(run) => run.config,
        Err(error) => panic!("{words}\n{file}\n{error}"),
    }
}

#[track_caller]
fn error(words: &str, file: &str) -> String {
    match Settings::new(words, file).parse(scratch().path()) {
        Ok(_) => panic!("accepted: {words}\n{file}"),
        Err(error) => error,
    }
}

/// Asserts that the error has each of `parts`, and both ways out.
#[track_caller]
fn refused(words: &str, file: &str, parts: &[&str]) {
    let error = error(words, file);
    for part in parts
        .iter()
        .chain(&["To enforce it, ", "To run without it, "])
    {
        assert!(
            error.contains(part),
            "{words}\n{file}\n{part:?} is not in: {error}"
        );
    }
}

/// Whether TLS gets a response, with the certificate in `certs_dir` or without one.
fn is_served(address: Ipv4Addr, port: u16, certs_dir: Option<&Path>) -> bool {
    let name = certs_dir.map(|dir| dir.join("a"));
    let request = "GET /version HTTP/1.0\r\n\r\n";
    exchange(address, port, name.as_deref(), request).contains("etcdserver")
}

/// The response to `request` over TLS, with the files `NAME.crt` and `NAME.key`. It is empty if the connection fails.
fn exchange(address: Ipv4Addr, port: u16, name: Option<&Path>, request: &str) -> String {
    let file = |extension| name.map_or_default(|name| name.with_extension(extension));
    let files = TlsFiles {
        cert: file("crt"),
        key: file("key"),
        skip_server_verification: true,
        ..TlsFiles::default()
    };
    let mut response = Vec::new();
    let exchange = async {
        let socket = TcpStream::connect((address, port)).await?;
        let mut stream = files.client().unwrap().connect("localhost", socket).await?;
        stream.write_all(request.as_bytes()).await?;
        stream.read_to_end(&mut response).await
    };
    drop(block_on(exchange));
    String::from_utf8_lossy(&response).into_owned()
}

/// Makes `dir/tls` a directory for `--certs-dir`. The certificate of the member `a` is its own CA.
fn certs_dir(dir: &Path, host: &str) -> String {
    let dir = dir.join("tls");
    std::fs::create_dir(&dir).unwrap();
    add_certificate(&dir, "a", host);
    dir.display().to_string()
}

/// Adds a self-signed certificate with the common name `name` to `dir`, and to its CA bundle.
fn add_certificate(dir: &Path, name: &str, host: &str) {
    let hosts = [host, "127.0.0.1", varve_tls::directory::MEMBER_HOST];
    let mut params = rcgen::CertificateParams::new(hosts.map(str::to_owned)).unwrap();
    params
        .distinguished_name
        .push(rcgen::DnType::CommonName, name);
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let certificate = params.self_signed(&key).unwrap().pem();
    std::fs::write(dir.join(format!("{name}.key")), key.serialize_pem()).unwrap();
    std::fs::write(dir.join(format!("{name}.crt")), &certificate).unwrap();
    let bundle = std::fs::read_to_string(dir.join("ca.crt")).unwrap_or_default();
    std::fs::write(dir.join("ca.crt"), bundle + &certificate).unwrap();
}
