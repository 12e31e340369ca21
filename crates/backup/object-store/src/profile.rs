//! Credentials files: AWS's `credentials` and `config`, shell and `.env` files, and the CSV and JSON that consoles export.
//!
//! Invariant: no error quotes a value.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::access::Credentials;

/// Settings with which a profile obtains other credentials than the key that it may also contain.
const UNSUPPORTED: [&str; 3] = ["role_arn", "sso_session", "sso_start_url"];

/// The profiles of one or more files. Settings outside of any section belong to the default profile.
#[derive(Default)]
pub struct ProfileFile {
    profiles: BTreeMap<String, Profile>,
    has_sections: bool,
    /// The line at which a JSON file stops being valid.
    invalid_line: Option<usize>,
}

/// The settings of one profile.
#[derive(Clone, Default)]
pub struct Profile(BTreeMap<String, Vec<String>>);

impl ProfileFile {
    /// The profile that applies unless another is named.
    pub const DEFAULT: &str = "default";

    /// Recognizes the encoding and the format. Lines that contain no setting are skipped.
    pub fn parse(content: &[u8]) -> ProfileFile {
        let (text, mut file) = (decode_text(content), ProfileFile::default());
        let lines = text.split(['\r', '\n']).map(str::trim);
        let lines: Vec<&str> = lines
            .filter(|line| !line.is_empty() && !line.starts_with(['#', ';']))
            .collect();
        if lines.iter().any(|line| line.starts_with('{')) {
            match serde_json::from_str(&text) {
                Ok(document) => file.add_json("", &document),
                Err(error) => file.invalid_line = Some(error.line()),
            }
        } else if let Some((header, separator)) = csv_header(&lines) {
            for row in &lines[header + 1..] {
                for (name, value) in fields(lines[header], separator).zip(fields(row, separator)) {
                    file.add(Self::DEFAULT, name, value);
                }
            }
        } else {
            file.add_assignments(&lines);
        }
        file
    }

    /// Adds the settings that this file lacks from another one.
    pub fn with_fallback(mut self, other: ProfileFile) -> ProfileFile {
        for (name, mut profile) in other.profiles {
            let own = self.profiles.remove(&name).unwrap_or_default();
            if own.0.contains_key("accesskeyid") {
                profile.0.remove("sessiontoken");
            }
            profile.0.extend(own.0);
            self.profiles.insert(name, profile);
        }
        self
    }

    /// Whether the file is divided into named profiles.
    pub fn has_sections(&self) -> bool {
        self.has_sections
    }

    /// The profile of this name.
    pub fn profile(&self, name: &str) -> Result<&Profile, String> {
        if let Some(line) = self.invalid_line {
            return Err(format!("line {line} is not valid JSON"));
        }
        self.profiles.get(name).ok_or_else(|| match self.profiles.is_empty() {
            true => format!("there are no credentials for the profile {name:?}"),
            false => format!("there is no profile {name:?}, only {:?}", self.profiles.keys()),
        })
    }

    fn add(&mut self, profile: &str, name: &str, value: &str) {
        if !value.is_empty() {
            let profile = self.profiles.entry(profile.to_owned()).or_default();
            profile.0.entry(canonical(name)).or_default().push(value.to_owned());
        }
    }

    fn add_json(&mut self, name: &str, value: &Value) {
        match value {
            Value::String(text) => self.add(Self::DEFAULT, name, text.trim()),
            Value::Object(members) => members.iter().for_each(|(name, value)| self.add_json(name, value)),
            _ => {}
        }
    }

    fn add_assignments(&mut self, lines: &[&str]) {
        let mut section = Self::DEFAULT;
        for line in lines {
            if let Some(header) = line.strip_prefix('[') {
                let name = header.split(']').next().unwrap_or_default().trim();
                section = unquote(name.strip_prefix("profile ").unwrap_or(name));
                self.has_sections = true;
            } else if let Some((name, value)) = without_shell_keyword(line).split_once(['=', ':']) {
                self.add(section, name, unquote(value));
            }
        }
    }
}

impl Profile {
    /// The value of a setting. Conflicting values are refused, because programs disagree about which one counts.
    pub fn get(&self, name: &str) -> Result<Option<String>, String> {
        let values = self.0.get(&canonical(name)).map_or(&[][..], Vec::as_slice);
        match values.iter().all(|value| *value == values[0]) {
            true => Ok(values.first().cloned()),
            false => Err(format!("{name} is set more than once, to different values")),
        }
    }

    /// The profile's access key.
    pub fn credentials(&self) -> Result<Credentials, String> {
        let has = |name: &&str| self.0.contains_key(&canonical(name));
        let process = (!has(&"aws_access_key_id")).then_some("credential_process");
        if let Some(name) = UNSUPPORTED.into_iter().chain(process).find(has) {
            return Err(format!(
                "profiles with {name} are not supported; `aws configure export-credentials` prints a file that is"
            ));
        }
        let required = |name| self.get(name)?.ok_or_else(|| format!("{name} is missing"));
        Ok(Credentials {
            key: required("aws_access_key_id")?,
            secret: required("aws_secret_access_key")?,
            token: self.get("aws_session_token")?,
        })
    }
}

/// The one token in a file. It stands alone, or is the value of a setting whose name ends with one of `names`.
pub fn decode_token(content: &[u8], names: &[&str]) -> Option<String> {
    let (text, file) = (decode_text(content), ProfileFile::parse(content));
    let settings = file.profiles.values().flat_map(|profile| &profile.0);
    let named = settings.filter(|(own, _)| names.iter().any(|name| own.ends_with(&canonical(name))));
    let values = Vec::from_iter(named.flat_map(|(_, values)| values));
    // A token can contain an equals sign too, but not after the name of a variable.
    let is_variable = |name: &str| name.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_');
    let is_setting = text
        .trim_start()
        .split_once('=')
        .is_some_and(|(name, _)| is_variable(name));
    let token = match values.first() {
        Some(first) => values.iter().all(|value| value == first).then_some(first.as_str())?,
        None => (!is_setting).then_some(text.trim())?,
    };
    (!token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic())).then(|| token.to_owned())
}

/// Decodes UTF-8, or the UTF-16 that PowerShell writes, and drops the invisible characters that editors add.
pub fn decode_text(content: &[u8]) -> String {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = content.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    let text = match content {
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8_lossy(content).into_owned(),
    };
    text.replace(['\u{feff}', '\u{200b}', '\u{1a}'], "")
}

/// One spelling for `aws_access_key_id`, `AccessKeyId`, `Access key ID` and the like.
fn canonical(name: &str) -> String {
    let name = name
        .replace(|letter: char| !letter.is_alphanumeric(), "")
        .to_lowercase();
    match name.strip_prefix("aws").unwrap_or(&name) {
        "accesskey" => "accesskeyid",
        "secretkey" => "secretaccesskey",
        "securitytoken" => "sessiontoken",
        name => name,
    }
    .to_owned()
}

fn without_shell_keyword(line: &str) -> &str {
    let strip = |keyword: &str| {
        let (start, rest) = line.split_at_checked(keyword.len())?;
        start.eq_ignore_ascii_case(keyword).then_some(rest)
    };
    ["export ", "export\t", "set ", "$env:"]
        .into_iter()
        .find_map(strip)
        .map_or(line, str::trim)
}

/// The index of the row that names the columns, and their separator.
fn csv_header(lines: &[&str]) -> Option<(usize, char)> {
    lines.iter().enumerate().find_map(|(index, line)| {
        let names_key = |separator: &char| fields(line, *separator).any(|field| canonical(field) == "accesskeyid");
        let separator = [',', ';', '\t', '|'].into_iter().find(names_key)?;
        (!line.contains(['=', ':'])).then_some((index, separator))
    })
}

/// The fields of a CSV row. A separator between double quotes is part of its field.
fn fields(row: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let is_separator = move |letter: char| {
        is_quoted ^= letter == '"';
        !is_quoted && letter == separator
    };
    row.split(is_separator).map(unquote)
}

/// A value without its quotes, and without a comment that follows it.
fn unquote(value: &str) -> &str {
    let value = value.trim();
    for (opening, closing) in [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')] {
        if let Some((quoted, _)) = value.strip_prefix(opening).and_then(|rest| rest.split_once(closing)) {
            return quoted;
        }
    }
    let mut candidates = value.match_indices(['#', ';']).map(|(at, _)| &value[..at]);
    let value = candidates
        .find(|before| before.ends_with(char::is_whitespace))
        .unwrap_or(value);
    value.trim_end().trim_matches(['"', '\''])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(content: &[u8], profile: &str) -> Result<(String, String), String> {
        let credentials = ProfileFile::parse(content).profile(profile)?.credentials()?;
        Ok((credentials.key, credentials.secret))
    }

    #[test]
    fn credentials_are_read_as_programs_and_people_save_them() {
        for text in [
            "[other]\naws_access_key_id = no\n[default]\naws_access_key_id = key\naws_secret_access_key=a=b#\n",
            "[ default ] # ours\n; aws_access_key_id = old\n  aws_access_key_id:\u{a0}key ; new\naws_secret_access_key = a=b# # too",
            "export AWS_ACCESS_KEY_ID=key\nAWS_SECRET_ACCESS_KEY='a=b#'\nAWS_SESSION_TOKEN=",
            "$Env:AWS_ACCESS_KEY_ID=\"key\"\nSET AWS_SECRET_ACCESS_KEY=a=b#",
            "Access key ID,Secret access key\nkey,a=b#\n",
            "User name;Access key ID;Secret access key\n\"a;b\";\"key\";a=b#\n;;\n",
            r#"{"AccessKey": {"AccessKeyId": "key", "SecretAccessKey": "a=b#"}}"#,
            "User,Access key ID,Secret access key\na;b,key,a=b#",
            r#"{"accessKey": "key", "secretKey": "a=b#"}"#,
        ] {
            let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
            let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
            for content in [
                text.as_bytes(),
                windows.as_bytes(),
                &utf16,
                text.replace('\n', "\r").as_bytes(),
            ] {
                assert_eq!(read(content, "default"), Ok(("key".into(), "a=b#".into())), "{text}");
            }
        }
    }

    #[test]
    fn incomplete_and_ambiguous_files_are_refused_without_quoting_them() {
        for (text, cause) in [
            ("hush", "no credentials"),
            ("{hush}", "line 1 is not valid JSON"),
            ("aws_access_key_id = hush", "aws_secret_access_key is missing"),
            ("[profile other]\naws_access_key_id = hush", "only [\"other\"]"),
            ("aws_access_key_id = hush\naws_access_key_id = b", "more than once"),
            ("Access key ID,Secret access key\na,hush\nb,hush", "more than once"),
            (
                "aws_access_key_id = a\naws_secret_access_key = hush\nrole_arn = r",
                "role_arn",
            ),
            ("credential_process = hush", "credential_process"),
        ] {
            let error = read(text.as_bytes(), "default").expect_err(text);
            assert!(error.contains(cause) && !error.contains("hush"), "{error}");
        }
    }
}
