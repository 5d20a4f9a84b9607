//! Base64 with the rules of Go's decoders.
use ::base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use ::base64::{DecodeError, Engine as _, alphabet};

const CONFIG: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true);
const PADDED: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, CONFIG);
const UNPADDED: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    CONFIG.with_decode_padding_mode(DecodePaddingMode::RequireNone),
);

/// Appends `bytes` with padding.
pub(super) fn encode(bytes: &[u8], out: &mut String) {
    PADDED.encode_string(bytes, out);
}

/// Decodes `text`, ignoring line breaks. `is_lenient` also accepts the URL alphabet and omitted padding.
///
/// # Errors
/// The offset that Go's decoder reports.
pub(super) fn decode(text: &str, is_lenient: bool) -> Result<Vec<u8>, usize> {
    let symbols = || {
        text.bytes()
            .enumerate()
            .filter_map(move |(at, byte)| match byte {
                b'\r' | b'\n' => None,
                b'-' if is_lenient => Some((at, b'+')),
                b'_' if is_lenient => Some((at, b'/')),
                _ => Some((at, byte)),
            })
    };
    let input: Vec<u8> = symbols().map(|(_, byte)| byte).collect();
    let engine = if is_lenient && !input.ends_with(b"=") {
        &UNPADDED
    } else {
        &PADDED
    };
    engine.decode(&input).map_err(|error| {
        // The library may report a later symbol than the first invalid one.
        let foreign =
            symbols().find(|(_, byte)| !byte.is_ascii_alphanumeric() && !b"+/=".contains(byte));
        let reported = match error {
            DecodeError::InvalidByte(index, _) => symbols().nth(index),
            _ => None,
        };
        let first = foreign.into_iter().chain(reported).min();
        first.map_or(text.len() - input.len() % 4, |(at, _)| at)
    })
}
