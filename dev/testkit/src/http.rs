//! A blocking HTTP/1.1 client that opens one connection per request.

use std::fmt::Write as _;
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use crate::wait::TIMEOUT;

/// A plaintext HTTP request. The target and the headers are sent exactly as given.
#[derive(Debug, Clone)]
#[must_use]
pub struct HttpRequest {
    method: String,
    target: String,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
    timeout: Duration,
}

impl HttpRequest {
    /// Creates a request without a body.
    pub fn new(method: &str, target: &str) -> Self {
        Self {
            method: method.to_owned(),
            target: target.to_owned(),
            headers: Vec::new(),
            body: Vec::new(),
            timeout: TIMEOUT,
        }
    }

    /// Creates a GET request.
    pub fn get(target: &str) -> Self {
        Self::new("GET", target)
    }

    /// Adds a header. `Host` defaults to the server's address.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Sets the body.
    pub fn body(mut self, body: impl Into<Vec<u8>>) -> Self {
        self.body = body.into();
        self
    }

    /// Sets a URL-encoded form as the body.
    pub fn form(self, form: &str) -> Self {
        self.header("Content-Type", "application/x-www-form-urlencoded")
            .body(form)
    }

    /// Sets the timeout for the entire exchange. The default is [`TIMEOUT`].
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sends the request and reads the response until the server closes the connection.
    pub fn send(&self, address: impl Into<SocketAddr>) -> io::Result<HttpResponse> {
        let (address, start) = (address.into(), Instant::now());
        let mut stream = TcpStream::connect_timeout(&address, self.timeout)?;
        stream.set_write_timeout(Some(self.timeout))?;
        stream.write_all(&self.encode(address))?;
        let (mut received, mut buffer) = (Vec::new(), [0; 8192]);
        loop {
            let remaining = self.timeout.saturating_sub(start.elapsed());
            if remaining.is_zero() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            stream.set_read_timeout(Some(remaining))?;
            match stream.read(&mut buffer) {
                Ok(0) => break,
                Ok(length) => received.extend_from_slice(&buffer[..length]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        HttpResponse::parse(&received).ok_or_else(|| {
            let received = String::from_utf8_lossy(&received);
            let message = format!("failed to parse the HTTP response {received:?}");
            io::Error::new(io::ErrorKind::InvalidData, message)
        })
    }

    fn encode(&self, address: SocketAddr) -> Vec<u8> {
        let mut text = format!("{} {} HTTP/1.1\r\n", self.method, self.target);
        let mut add = |name: &str, value: &str| {
            write!(text, "{name}: {value}\r\n").expect("writing to a String cannot fail");
        };
        if find(&self.headers, "Host").is_none() {
            add("Host", &address.to_string());
        }
        add("Connection", "close");
        if self.method != "GET" || !self.body.is_empty() {
            add("Content-Length", &self.body.len().to_string());
        }
        for (name, value) in &self.headers {
            add(name, value);
        }
        [text.as_bytes(), b"\r\n", &self.body].concat()
    }
}

/// A complete HTTP response.
#[derive(Debug, Clone)]
pub struct HttpResponse {
    status: u16,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
}

impl HttpResponse {
    /// Returns the status code.
    pub fn status(&self) -> u16 {
        self.status
    }

    /// Returns the first header with this name, ignoring case.
    pub fn header(&self, name: &str) -> Option<&str> {
        find(&self.headers, name)
    }

    /// Returns the body, without chunked encoding.
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// Returns the body as text, replacing invalid UTF-8.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    fn parse(mut input: &[u8]) -> Option<Self> {
        let status = take_line(&mut input)?.split(' ').nth(1)?.parse().ok()?;
        let mut headers = Vec::new();
        while let Some((name, value)) = take_line(&mut input)?.split_once(':') {
            headers.push((name.to_owned(), value.trim().to_owned()));
        }
        let body = match find(&headers, "Transfer-Encoding") {
            Some("chunked") if !input.is_empty() => decode_chunks(input)?,
            _ => input.to_vec(),
        };
        Some(Self {
            status,
            headers,
            body,
        })
    }
}

fn find<'a>(headers: &'a [(String, String)], name: &str) -> Option<&'a str> {
    let found = headers.iter().find(|(n, _)| n.eq_ignore_ascii_case(name));
    found.map(|(_, value)| value.as_str())
}

fn take_line<'a>(input: &mut &'a [u8]) -> Option<&'a str> {
    let end = input.windows(2).position(|bytes| bytes == b"\r\n")?;
    let line = std::str::from_utf8(&input[..end]).ok()?;
    *input = &input[end + 2..];
    Some(line)
}

fn decode_chunks(mut input: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let length = usize::from_str_radix(take_line(&mut input)?, 16).ok()?;
        if length == 0 {
            return Some(body);
        }
        let (chunk, rest) = input.split_at_checked(length)?;
        body.extend_from_slice(chunk);
        input = rest.strip_prefix(b"\r\n")?;
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_chunked_body_is_decoded_unless_it_is_truncated() {
        let input = b"HTTP/1.1 404 Not Found\r\ntransfer-encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n";
        let response = HttpResponse::parse(input).unwrap();
        assert_eq!((response.status(), response.body()), (404, &b"abc"[..]));
        assert!(HttpResponse::parse(&input[..input.len() - 5]).is_none());
    }

    #[test]
    fn a_request_to_a_silent_server_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let request = HttpRequest::get("/").timeout(Duration::from_millis(20));
        assert!(request.send(listener.local_addr().unwrap()).is_err());
    }
}
