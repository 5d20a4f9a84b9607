//! The stored formats; see `docs/formats/archive.md`.
pub(crate) mod manifest;
pub(crate) mod name;
mod padding;
pub(crate) mod position;
pub(crate) mod segment;

/// Parses `data` as an object name and as a log segment.
#[cfg(feature = "fuzzing")]
pub fn fuzz(data: &[u8]) {
    if let Some(name) = str::from_utf8(data).ok().and_then(name::Name::parse) {
        assert_eq!(name.to_string().as_bytes(), data);
    }
    if let Ok(batches) = segment::decode(data.to_vec().into()) {
        let mut bytes = Vec::new();
        segment::encode(&batches, &mut bytes).expect("decoded batches fit a segment");
        assert_eq!(segment::decode(bytes.into()), Ok(batches));
    }
}
