//! Formats log field values as etcd does.

/// Formats a size in decimal units, such as `623 kB` or `2.1 GB`.
pub(crate) fn size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["kB", "MB", "GB", "TB", "PB", "EB"];
    let Some(index) = bytes.checked_ilog(1000).and_then(|log| log.checked_sub(1)) else {
        return format!("{bytes} B");
    };
    let (unit, tenth) = (UNITS[index as usize], 1000_u64.pow(index + 1) / 10);
    match bytes.saturating_add(tenth / 2) / tenth {
        tenths @ 0..100 => format!("{}.{} {unit}", tenths / 10, tenths % 10),
        tenths => format!("{} {unit}", (tenths + 5) / 10),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_read_as_in_etcds_log() {
        assert_eq!(
            [0, 999, 20_480, 622_592, 1_000_000, 2 << 30].map(size),
            ["0 B", "999 B", "21 kB", "623 kB", "1.0 MB", "2.1 GB"]
        );
    }
}
