//! The traffic that a rule permits, and its three forms in requests.

use anyhow::Result;
use api_service::{ApiError, Input, refuse};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

const DESCRIPTION_BYTES_MAX: usize = 255;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Traffic {
    All,
    Tcp { first: u16, last: u16 },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Direction {
    Ingress,
    Egress,
}

/// The other end of the traffic.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Peer {
    Network(IpNet),
    /// The members of the security group with this ID. Only clusters are members, and they reach each other on loopback.
    Group(String),
}

/// A group has at most one rule for each permission.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Permission {
    pub(crate) direction: Direction,
    pub(crate) traffic: Traffic,
    #[serde(rename = "network")]
    pub(crate) peer: Peer,
}

/// A permission and its description.
pub(crate) type Described = (Permission, Option<String>);

impl Traffic {
    fn of(input: Input<'_>) -> Result<Traffic> {
        let port = |name| {
            input
                .integer_within(name, 0, u16::MAX)?
                .ok_or_else(|| ApiError::missing(name))
        };
        match input.required("IpProtocol")?.to_ascii_lowercase().as_str() {
            "-1" | "all" => Ok(Traffic::All),
            "tcp" | "6" => match (port("FromPort")?, port("ToPort")?) {
                (first, last) if first <= last => Ok(Traffic::Tcp { first, last }),
                _ => refuse!("InvalidParameterValue", "FromPort must not be greater than ToPort."),
            },
            _ => refuse!(
                "InvalidParameterValue",
                "Borealis filters only TCP. IpProtocol must be tcp or -1."
            ),
        }
    }

    /// The protocol and the range of ports, as results show them.
    pub(crate) fn shown(self) -> (&'static str, Option<u16>, Option<u16>) {
        match self {
            Traffic::All => ("-1", None, None),
            Traffic::Tcp { first, last } => ("tcp", Some(first), Some(last)),
        }
    }
}

impl Permission {
    /// All traffic from or to a network.
    pub(crate) fn all(direction: Direction, network: IpNet) -> Permission {
        Permission {
            direction,
            traffic: Traffic::All,
            peer: Peer::Network(network),
        }
    }

    /// The ID of the group that it refers to.
    pub(crate) fn group(&self) -> Option<&String> {
        match &self.peer {
            Peer::Group(id) => Some(id),
            Peer::Network(_) => None,
        }
    }

    /// Whether its peer may connect to this port.
    pub(crate) fn opens(&self, port: u16) -> bool {
        let has_port = match self.traffic {
            Traffic::All => true,
            Traffic::Tcp { first, last } => (first..=last).contains(&port),
        };
        has_port && self.direction == Direction::Ingress
    }

    /// Refuses a restriction that nothing would enforce.
    pub(crate) fn check_enforceable(&self) -> Result<()> {
        let is_anywhere = matches!(self.peer, Peer::Network(network) if network.prefix_len() == 0);
        if self.direction == Direction::Egress && (self.traffic != Traffic::All || !is_anywhere) {
            refuse!(
                "InvalidParameterValue",
                "Borealis does not filter outbound traffic. An egress rule must allow all of it."
            );
        }
        Ok(())
    }
}

/// The permissions in `IpPermissions`, or the one at the top level of the request.
pub(crate) fn of_request(input: Input<'_>, direction: Direction) -> Result<Vec<Described>> {
    let mut permissions = Vec::new();
    if ["IpProtocol", "FromPort", "ToPort", "CidrIp"]
        .iter()
        .any(|name| input.has(name))
    {
        permissions.push(described(direction, Traffic::of(input)?, input, "CidrIp")?);
    }
    for item in input.list("IpPermissions") {
        if !item.list("PrefixListIds").is_empty() {
            return Err(needs_network().into());
        }
        let (traffic, count) = (Traffic::of(item)?, permissions.len());
        for (list, member) in [
            ("IpRanges", "CidrIp"),
            ("Ipv6Ranges", "CidrIpv6"),
            ("UserIdGroupPairs", "GroupId"),
        ] {
            for range in item.list(list) {
                permissions.push(described(direction, traffic, range, member)?);
            }
        }
        if permissions.len() == count {
            return Err(needs_network().into());
        }
    }
    Ok(permissions)
}

/// The permission in a `SecurityGroupRuleRequest`.
pub(crate) fn of_rule(input: Input<'_>, direction: Direction) -> Result<Described> {
    let sources = ["CidrIpv4", "CidrIpv6", "PrefixListId", "ReferencedGroupId"];
    match Vec::from_iter(sources.into_iter().filter(|name| input.has(name)))[..] {
        [member @ ("CidrIpv4" | "CidrIpv6" | "ReferencedGroupId")] => {
            described(direction, Traffic::of(input)?, input, member)
        }
        _ => Err(needs_network().into()),
    }
}

fn described(direction: Direction, traffic: Traffic, range: Input<'_>, member: &str) -> Result<Described> {
    let text = range.required(member)?;
    let peer = match text.parse::<IpNet>() {
        _ if member.ends_with("GroupId") => Peer::Group(text.to_owned()),
        // EC2 also clears the bits beyond the prefix.
        Ok(network) if network.addr().is_ipv6() == (member == "CidrIpv6") => Peer::Network(network.trunc()),
        _ => refuse!("InvalidParameterValue", "{member} is not a valid CIDR block."),
    };
    let description = range.text("Description").filter(|text| !text.is_empty());
    if description.is_some_and(|text| DESCRIPTION_BYTES_MAX < text.len()) {
        refuse!(
            "InvalidParameterValue",
            "A description has at most {DESCRIPTION_BYTES_MAX} bytes."
        );
    }
    let permission = Permission {
        direction,
        traffic,
        peer,
    };
    Ok((permission, description.map(str::to_owned)))
}

fn needs_network() -> ApiError {
    ApiError::invalid("A rule must name a CIDR block or the ID of a security group. Borealis has no prefix lists.")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_inbound_rule_opens_its_ports() -> Result<()> {
        let rule = json!({"IpProtocol": "tcp", "FromPort": 2, "ToPort": 3, "CidrIpv4": "192.0.2.7/24"});
        let (inbound, _) = of_rule(Input(&rule), Direction::Ingress)?;
        assert_eq!(serde_json::to_value(&inbound)?["network"], "192.0.2.0/24");
        assert_eq!([1, 2, 3, 4].map(|port| inbound.opens(port)), [false, true, true, false]);
        assert!(!Permission::all(Direction::Egress, IpNet::default()).opens(2));
        Ok(())
    }
}
