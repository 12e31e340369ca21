//! What an access key is limited to.

use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::require;

/// The clusters, users and actions of one key together.
pub const PATTERNS_MAX: usize = 50;
/// The length of each of them.
pub const PATTERN_BYTES_MAX: usize = 128;
/// The prefixes of actions, as in IAM policies.
pub const SERVICES: [&str; 11] = [
    "rds",
    "rds-data",
    "secretsmanager",
    "cloudwatch",
    "pi",
    "application-autoscaling",
    "sns",
    "ec2",
    "iam",
    "logs",
    "sts",
];

/// Lists of patterns, in which `*` stands for any text. A key that lists a user or an action may do only what it lists.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyLimits {
    /// The names of its clusters. An empty list stands for the whole directory.
    pub clusters: Vec<String>,
    /// The database users as whom it may log in.
    pub users: Vec<String>,
    /// Its API actions, such as `rds:Describe*`. Their case is ignored.
    pub actions: Vec<String>,
}

impl KeyLimits {
    /// Whether the key has all rights of its role.
    pub fn is_unlimited(&self) -> bool {
        self.covers_directory() && !self.lists_rights()
    }

    /// Whether the key also reaches what belongs to no single cluster.
    pub fn covers_directory(&self) -> bool {
        self.clusters.is_empty()
    }

    /// Whether the key reaches the cluster of this name.
    pub fn permits_cluster(&self, name: &str) -> bool {
        self.covers_directory() || self.clusters.iter().any(|pattern| matches(pattern, name))
    }

    /// Whether the key reaches a resource that belongs to this cluster, or to none.
    pub fn permits_owner(&self, cluster: Option<&str>) -> bool {
        cluster.map_or(self.covers_directory(), |name| self.permits_cluster(name))
    }

    /// Whether the key may log in as this user.
    pub fn permits_user(&self, name: &str) -> bool {
        !self.lists_rights() || self.users.iter().any(|pattern| matches(pattern, name))
    }

    /// Whether the key may call an action. Clients begin with `GetCallerIdentity`, so any other action implies it.
    pub fn permits_action(&self, service: &str, action: &str) -> bool {
        let name = format!("{service}:{action}").to_ascii_lowercase();
        let permits =
            |pattern: &String| name == "sts:getcalleridentity" || matches(&pattern.to_ascii_lowercase(), &name);
        !self.lists_rights() || self.actions.iter().any(permits)
    }

    /// Refuses malformed patterns.
    pub fn validate(&self) -> Result<(), Error> {
        let all = || self.clusters.iter().chain(&self.users).chain(&self.actions);
        require!(all().count() <= PATTERNS_MAX, LimitExceeded, "a key lists at most {PATTERNS_MAX} clusters, users and actions";
            "use * to cover several names");
        let is_valid =
            |pattern: &String| (1..=PATTERN_BYTES_MAX).contains(&pattern.len()) && !pattern.contains(char::is_control);
        require!(
            all().all(is_valid),
            InvalidArgument,
            "a cluster, user or action has 1 to {PATTERN_BYTES_MAX} bytes, and no control characters"
        );
        for pattern in self.actions.iter().filter(|pattern| *pattern != "*") {
            let (service, action) = pattern.split_once(':').unwrap_or_default();
            let service = service.to_ascii_lowercase();
            require!(service != "rds-db", InvalidArgument, "{pattern:?} is not an action of the API"; "--connect USER allows logins");
            let is_name = !action.is_empty()
                && action
                    .chars()
                    .all(|letter| letter.is_ascii_alphanumeric() || letter == '*');
            require!(is_name && SERVICES.iter().any(|known| matches(&service, known)), InvalidArgument,
                "{pattern:?} is not an action such as rds:Describe*"; "the services are {}", SERVICES.join(", "));
        }
        Ok(())
    }

    fn lists_rights(&self) -> bool {
        !self.users.is_empty() || !self.actions.is_empty()
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let (Some(first), Some(last)) = (parts.next(), parts.next_back()) else {
        return pattern == name;
    };
    let middle = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
    middle.is_some_and(|middle| {
        parts
            .try_fold(middle, |rest, part| Some(rest.split_once(part)?.1))
            .is_some()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(lists: [&str; 3]) -> KeyLimits {
        let [clusters, users, actions] = lists.map(|list| list.split_whitespace().map(str::to_owned).collect());
        KeyLimits {
            clusters,
            users,
            actions,
        }
    }

    #[test]
    fn a_pattern_matches_the_whole_name() {
        for pattern in ["shop", "*", "**", "shop*", "*op", "s*h*p"] {
            assert!(matches(pattern, "shop"), "{pattern}");
        }
        for pattern in ["", "sho", "Shop", "hop*", "sho*op", "*o*h*"] {
            assert!(!matches(pattern, "shop"), "{pattern}");
        }
    }

    #[test]
    fn a_key_that_lists_a_right_has_no_other() {
        let rights = |lists| {
            let key = limits(lists);
            let identity = key.permits_action("sts", "GetCallerIdentity");
            [
                key.permits_user("app"),
                key.permits_action("rds", "DescribeEvents"),
                identity,
            ]
        };
        assert_eq!(rights(["shop", "", ""]), [true, true, true]);
        assert_eq!(rights(["", "app", ""]), [true, false, false]);
        assert_eq!(rights(["", "", "RDS:describe*"]), [false, true, true]);
        assert_eq!(rights(["", "App", "rds-data:*"]), [false, false, true]);
    }

    #[test]
    fn malformed_actions_are_refused() {
        assert!(limits(["", "", "* *:List* rds:Describe*"]).validate().is_ok());
        for actions in [
            "Describe*",
            "rds:",
            "s3:*",
            "rds-db:connect",
            "rds:a:b",
            &"* ".repeat(PATTERNS_MAX + 1),
        ] {
            assert!(limits(["", "", actions]).validate().is_err(), "{actions}");
        }
    }
}
