//! Client-side encryption in the age format.
use std::fmt;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use age::{DecryptError, Decryptor, Encryptor, Identity, Recipient, pq, x25519};

use crate::error::{ArchiveError, Result};
use crate::store::Content;

/// The secret keys of an archive. The first one encrypts, and all of them decrypt.
#[derive(Clone)]
pub struct Keys {
    recipient: Arc<dyn Recipient + Send + Sync>,
    identities: Vec<Arc<dyn Identity + Send + Sync>>,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").finish_non_exhaustive()
    }
}

impl Keys {
    /// Reads a key file, as written by `age-keygen` or [`Keys::generate`].
    pub fn load(path: &Path) -> Result<Self> {
        let text =
            std::fs::read_to_string(path).map_err(ArchiveError::io("read the key file", path))?;
        Self::parse(&text).map_err(|error| {
            ArchiveError::Other(format!("invalid key file {}: {error}", path.display()))
        })
    }

    /// Parses the contents of a key file. Errors never quote them.
    pub fn parse(text: &str) -> Result<Self> {
        let mut keys: Option<Self> = None;
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            let key = if line.is_empty() || line.starts_with('#') {
                continue;
            } else if let Ok(key) = line.parse::<x25519::Identity>() {
                Self {
                    recipient: Arc::new(key.to_public()),
                    identities: vec![Arc::new(key)],
                }
            } else if let Ok(key) = line.parse::<pq::Identity>() {
                Self {
                    recipient: Arc::new(key.to_public()),
                    identities: vec![Arc::new(key)],
                }
            } else {
                return Err(ArchiveError::Other(format!(
                    "line {number} is not an age secret key (AGE-SECRET-KEY-1...)"
                )));
            };
            match &mut keys {
                Some(keys) => keys.identities.extend(key.identities),
                None => keys = Some(key),
            }
        }
        keys.ok_or_else(|| ArchiveError::Other("no key found".to_owned()))
    }

    /// Returns the contents of a new key file.
    pub fn generate() -> String {
        use age::secrecy::ExposeSecret as _;
        let identity = pq::Identity::generate();
        format!(
            "# public key: {}\n{}\n",
            identity.to_public(),
            identity.to_string().expose_secret()
        )
    }

    pub(crate) fn encrypt(&self, output: &mut dyn Write, content: Content<'_>) -> io::Result<()> {
        let recipients = std::iter::once(&*self.recipient as &dyn Recipient);
        let mut writer = Encryptor::with_recipients(recipients)
            .map_err(io::Error::other)?
            .wrap_output(output)?;
        content(&mut writer)?;
        writer.finish().map(drop)
    }
}

/// Opens the encrypted object at `path`.
pub(crate) fn decrypt<R: Read>(
    keys: Option<&Keys>,
    path: &Path,
    input: R,
) -> Result<impl Read + use<R>> {
    let key_error = |reason| ArchiveError::Key {
        path: path.to_owned(),
        reason,
    };
    let keys = keys.ok_or_else(|| {
        key_error("the archive is encrypted; pass its key with --archive-key-file")
    })?;
    let identities = keys.identities.iter().map(|key| &**key as &dyn Identity);
    let reader = Decryptor::new(input).and_then(|decryptor| decryptor.decrypt(identities));
    reader.map_err(|error| match error {
        DecryptError::NoMatchingKeys => {
            key_error("wrong key: no key in --archive-key-file matches")
        }
        DecryptError::Io(error) => read_error(path, 0, error),
        error => read_error(path, 0, io::Error::other(error.to_string())),
    })
}

/// Separates a failed download, which passes through the decrypting reader, from corrupt ciphertext.
pub(crate) fn read_error(path: &Path, offset: u64, error: io::Error) -> ArchiveError {
    error
        .downcast()
        .unwrap_or_else(|error| ArchiveError::Damaged {
            path: path.to_owned(),
            offset,
            what: error.to_string(),
        })
}
