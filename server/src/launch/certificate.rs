//! Finds the user that a proxy's client certificate identifies.
use std::path::Path;

/// Returns the non-empty common name of the first certificate in a PEM file.
pub(crate) fn common_name(path: &Path) -> Result<Option<String>, String> {
    let chain = varve_tls::read_certificates(path).map_err(|error| error.to_string())?;
    let name = chain.first().and_then(varve_tls::Certificate::common_name);
    Ok(name.map(str::to_owned))
}
