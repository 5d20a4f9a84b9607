//! Sends malformed requests. Check 1 finds one that takes effect, and check 5 one that stops a member.

use anyhow::Result;

use super::{REQUEST, World, require};
use crate::plan::{Bug, Name};

/// Methods, and a valid start of their messages.
const REQUESTS: [(&str, &[u8]); 6] = [
    ("KV/Put", b"\x0a\x09malformed\x12\x01v"),
    ("KV/Txn", b"\x12\x0d\x12\x0b\x0a\x09malformed"),
    ("Lease/LeaseRevoke", b""),
    ("Maintenance/Alarm", b""),
    ("Auth/UserGet", b"\x0a\x04root"),
    ("Auth/RoleAdd", b"\x0a\x01r"),
];

/// A truncated field, a truncated key and an invalid wire type.
const ENDINGS: [&[u8]; 3] = [b"\x7a\x05a", b"\xff", b"\x0f"];

impl World {
    pub(super) fn send_malformed(&mut self, name: Name) -> Result<()> {
        let serving = self.settle(&self.existing(&[name])?)?;
        require(!serving.is_empty(), "the member does not serve")?;
        let endpoint = self.endpoint(name)?;
        for (method, start) in REQUESTS {
            for ending in ENDINGS {
                let mut message = start.to_vec();
                if self.settings.bug != Some(Bug::IgnoresMalformedEnding) {
                    message.extend(ending);
                }
                if let Err(error) = endpoint.api.send_encoded(method, &message, REQUEST) {
                    self.log(format_args!("   no response to {method}: {error}"));
                }
            }
        }
        Ok(())
    }
}
