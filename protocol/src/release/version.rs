//! The numbering of versions that Fieldmark chooses.

/// The next minor version.
#[must_use]
pub fn next_version(version: &str) -> String {
    let mut parts = version.split('.').map(|part| part.parse::<u64>().ok());
    match (parts.next().flatten(), parts.next().flatten()) {
        (Some(major), Some(minor)) if minor < u64::MAX => format!("{major}.{}.0", minor + 1),
        _ => format!("{version}-trained"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_gets_the_next_minor_version() {
        assert_eq!(next_version("1.0.3"), "1.1.0");
        assert_eq!(next_version("2024-05"), "2024-05-trained");
    }
}
