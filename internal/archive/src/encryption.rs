//! Client-side encryption in the age format.
use std::fmt;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use age::{DecryptError, Decryptor, Encryptor, Identity, Recipient, pq, x25519};
use aws_lc_rs::digest::{SHA256, digest};

use crate::error::{ArchiveError, Result};
use crate::store::Content;

/// The secret keys of an archive. The first one encrypts, and all of them decrypt.
#[derive(Clone)]
pub struct Keys {
    recipient: Arc<dyn Recipient + Send + Sync>,
    identities: Vec<Arc<dyn Identity + Send + Sync>>,
    /// The ID of each identity.
    ids: Vec<String>,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").finish_non_exhaustive()
    }
}

impl Keys {
    /// Reads a key file, as written by `age-keygen` or [`Keys::generate`].
    pub fn load(path: &Path) -> Result<Self> {
        if path.to_string_lossy().contains("AGE-SECRET-KEY-") {
            return Err(ArchiveError::Other(
                "--archive-key-file contains a secret key; save the key in a file, and give that file's name instead"
                    .to_owned(),
            ));
        }
        let bytes = std::fs::read(path).map_err(ArchiveError::io("read the key file", path))?;
        // A byte order mark overrides UTF-8. Windows PowerShell saves redirected output as UTF-16.
        let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
        Self::parse(&text).map_err(|error| {
            ArchiveError::Other(format!("invalid key file {}: {error}", path.display()))
        })
    }

    /// Parses the contents of a key file. Errors never quote them.
    pub fn parse(text: &str) -> Result<Self> {
        let mut keys: Option<Self> = None;
        // Concatenated files have a byte order mark in the middle.
        let text = text.replace('\u{feff}', "").replace("\r\n", "\n");
        for (number, line) in (1..).zip(text.split(['\n', '\r']).map(str::trim)) {
            let key = if line.is_empty() || line.starts_with('#') {
                continue;
            } else if let Ok(key) = line.parse::<x25519::Identity>() {
                Self::single(key.to_public(), Arc::new(key))
            } else if let Ok(key) = line.parse::<pq::Identity>() {
                Self::single(key.to_public(), Arc::new(key))
            } else {
                return Err(ArchiveError::Other(format!(
                    "line {number} is not an age secret key (AGE-SECRET-KEY-1...)"
                )));
            };
            match &mut keys {
                Some(keys) => {
                    keys.identities.extend(key.identities);
                    keys.ids.extend(key.ids);
                }
                None => keys = Some(key),
            }
        }
        keys.ok_or_else(|| ArchiveError::Other("no key found".to_owned()))
    }

    fn single(
        recipient: impl Recipient + fmt::Display + Send + Sync + 'static,
        identity: Arc<dyn Identity + Send + Sync>,
    ) -> Self {
        let hash = digest(&SHA256, recipient.to_string().as_bytes());
        let id = hash.as_ref()[..8]
            .iter()
            .fold(0, |id, byte| (id << 8) | u64::from(*byte));
        Self {
            recipient: Arc::new(recipient),
            identities: vec![identity],
            ids: vec![format!("{id:016x}")],
        }
    }

    /// Identifies the key that encrypts, by a hash of its public key.
    pub(crate) fn id(&self) -> &str {
        &self.ids[0]
    }

    /// Whether one of the keys has this ID.
    pub(crate) fn contains(&self, id: &str) -> bool {
        self.ids.iter().any(|own| own == id)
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
