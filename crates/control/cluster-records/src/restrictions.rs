//! What a cluster's own options say about who may connect. Every copy of the cluster begins with them.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::layout::{Cluster, Layout};
use crate::network::AllowList;

/// The default restricts nothing beyond the directory's settings.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Restrictions {
    /// The only networks that may connect, if the cluster has a list that replaces its directory's.
    pub networks: Option<Vec<IpNet>>,
    /// Clients outside the private address ranges are refused.
    pub is_private: bool,
    /// IAM tokens are refused.
    pub refuses_tokens: bool,
}

impl Restrictions {
    /// Those of a cluster.
    pub fn of(layout: &Layout, cluster: &Cluster) -> anyhow::Result<Restrictions> {
        Ok(Restrictions {
            networks: cluster.allow.is_exclusive.then(|| cluster.allow.networks.clone()),
            is_private: cluster.exposure.is_private,
            refuses_tokens: !crate::iam::is_enabled(&layout.store()?, layout.name(), &cluster.identity.id)?,
        })
    }

    /// The list of a copy in a directory that allows these networks. It admits only what both do, because a backup may come from a stranger.
    pub fn allow_list(&self, of_directory: &[IpNet]) -> AllowList {
        let Some(own) = &self.networks else {
            return AllowList::default();
        };
        // Two networks overlap only if one contains the other.
        let within = |inner: &[IpNet], outer: &[IpNet]| {
            Vec::from_iter(
                inner
                    .iter()
                    .copied()
                    .filter(|one| outer.iter().any(|other| other.contains(one))),
            )
        };
        AllowList {
            networks: IpNet::aggregate(&[within(own, of_directory), within(of_directory, own)].concat()),
            is_exclusive: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_admits_only_what_its_source_and_its_directory_do() {
        let list =
            |text: &str| Vec::from_iter(text.split_whitespace().map(|network| network.parse::<IpNet>().unwrap()));
        let restrictions = Restrictions {
            networks: Some(list("10.0.1.0/24 192.168.0.0/16 203.0.113.0/24")),
            ..Restrictions::default()
        };
        let copied = restrictions.allow_list(&list("10.0.0.0/8 192.168.7.0/24"));
        assert_eq!(
            (copied.networks, copied.is_exclusive),
            (list("10.0.1.0/24 192.168.7.0/24"), true)
        );
        assert!(Restrictions::default().allow_list(&list("10.0.0.0/8")).is_default());
    }
}
