//! Hides passwords in the text that a front end shows.

/// Replaces the passwords in URLs.
pub fn mask_passwords(text: &str) -> String {
    let masked = |word: &str| {
        let (scheme, rest) = word.split_once("://")?;
        let (account, address) = rest.split_at(rest.split('/').next()?.rfind('@')?);
        Some(format!("{scheme}://{}:***{address}", account.split_once(':')?.0))
    };
    text.split_inclusive(char::is_whitespace)
        .map(|word| masked(word).unwrap_or_else(|| word.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_passwords_of_urls_are_masked() {
        assert_eq!(
            mask_passwords("a:  postgres://postgres:x%40y@[::1]:1/postgres?b=c@d\nmysql://admin:z@host:2/\n"),
            "a:  postgres://postgres:***@[::1]:1/postgres?b=c@d\nmysql://admin:***@host:2/\n"
        );
        let others = "mysql://admin@host:2/ http://host:9000/a:b@c s3://bucket a:b@c";
        assert_eq!(mask_passwords(others), others);
    }
}
