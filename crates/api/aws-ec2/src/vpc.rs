//! The one VPC and its subnets, which stand for the directory and its zones. They isolate nothing, and own no addresses.

use anyhow::Result;
use api_service::{Action, Call, refuse};
use serde_json::{Value, json};

use crate::listing::Listing;

/// The ID of the VPC.
pub const ID: &str = "vpc-00000000000000001";
/// The ID and the zone of each subnet.
pub const SUBNETS: [(&str, &str); 3] = [
    ("subnet-0000000000000000a", "a"),
    ("subnet-0000000000000000b", "b"),
    ("subnet-0000000000000000c", "c"),
];
/// Configurations often allow the VPC's range. Loopback is always admitted, so such a rule opens nothing by accident.
const CIDR_BLOCK: &str = "127.0.0.0/16";

const ONE_VPC: &str = "Use the existing VPC vpc-00000000000000001 and its subnets, with the DB subnet group `default`. In Terraform, \
    the data source aws_vpc with `default = true` finds it.";

pub(crate) const ACTIONS: &[Action] = &[
    Action::refused("CreateVpc", ONE_VPC),
    Action::refused("CreateSubnet", ONE_VPC),
    Action::read("DescribeVpcs", vpcs, "VpcIds Filters MaxResults NextToken")
        .differs("There is one VPC, which stands for the directory. Its range is part of loopback."),
    Action::read("DescribeVpcAttribute", attribute, "VpcId Attribute"),
    Action::read("DescribeSubnets", subnets, "SubnetIds Filters MaxResults NextToken")
        .differs("There is one subnet for each of the three zones."),
    Action::read(
        "DescribeAvailabilityZones",
        zones,
        "ZoneNames ZoneIds AllAvailabilityZones Filters",
    ),
    Action::read(
        "DescribeNetworkInterfaces",
        |_| Ok(json!({"NetworkInterfaces": []})),
        "Filters MaxResults NextToken",
    )
    .differs("The list is always empty."),
    Action::read(
        "DescribeRouteTables",
        |_| Ok(json!({"RouteTables": []})),
        "Filters MaxResults NextToken",
    )
    .differs("The list is always empty."),
];

fn vpcs(call: &Call<'_>) -> Result<Value> {
    let listing = Listing {
        result: "Vpcs",
        key: &["VpcId"],
        selectors: &[("VpcIds", "VpcId")],
        not_found: "InvalidVpcID.NotFound",
        filters: &[
            ("vpc-id", "VpcId"),
            ("is-default", "IsDefault"),
            ("isDefault", "IsDefault"),
            ("state", "State"),
            ("cidr", "CidrBlock"),
        ],
    };
    let vpc = json!({
        "VpcId": ID, "OwnerId": call.host.account.id, "State": "available", "IsDefault": true,
        "CidrBlock": CIDR_BLOCK, "InstanceTenancy": "default",
    });
    listing.answer(call.input, vec![vpc])
}

fn attribute(call: &Call<'_>) -> Result<Value> {
    check_id(call.input.required("VpcId")?)?;
    let member = match call.input.required("Attribute")? {
        "enableDnsSupport" => "EnableDnsSupport",
        "enableDnsHostnames" => "EnableDnsHostnames",
        "enableNetworkAddressUsageMetrics" => "EnableNetworkAddressUsageMetrics",
        other => refuse!("InvalidParameterValue", "A VPC has no attribute '{other}'."),
    };
    Ok(json!({"VpcId": ID, member: {"Value": false}}))
}

fn subnets(call: &Call<'_>) -> Result<Value> {
    let listing = Listing {
        result: "Subnets",
        key: &["SubnetId"],
        selectors: &[("SubnetIds", "SubnetId")],
        not_found: "InvalidSubnetID.NotFound",
        filters: &[
            ("subnet-id", "SubnetId"),
            ("vpc-id", "VpcId"),
            ("state", "State"),
            ("availability-zone", "AvailabilityZone"),
            ("availabilityZone", "AvailabilityZone"),
            ("default-for-az", "DefaultForAz"),
            ("defaultForAz", "DefaultForAz"),
        ],
    };
    let account = &call.host.account;
    let describe = |(index, (id, zone))| {
        json!({
            "SubnetId": id, "SubnetArn": account.arn("ec2", &format!("subnet/{id}")), "VpcId": ID,
            "OwnerId": account.id, "State": "available", "CidrBlock": format!("127.0.{index}.0/24"),
            "AvailabilityZone": account.zone(zone), "AvailabilityZoneId": zone, "DefaultForAz": true,
        })
    };
    listing.answer(call.input, SUBNETS.into_iter().enumerate().map(describe).collect())
}

fn zones(call: &Call<'_>) -> Result<Value> {
    let listing = Listing {
        result: "AvailabilityZones",
        key: &["ZoneName"],
        selectors: &[("ZoneNames", "ZoneName"), ("ZoneIds", "ZoneId")],
        not_found: "InvalidParameterValue",
        filters: &[
            ("zone-name", "ZoneName"),
            ("zone-type", "ZoneType"),
            ("region-name", "RegionName"),
            ("state", "State"),
            ("opt-in-status", "OptInStatus"),
        ],
    };
    let account = &call.host.account;
    let describe = |(_, zone)| {
        json!({
            "ZoneName": account.zone(zone), "ZoneId": zone, "ZoneType": "availability-zone", "State": "available",
            "RegionName": account.region, "GroupName": account.region, "OptInStatus": "opt-in-not-required",
        })
    };
    listing.answer(call.input, SUBNETS.map(describe).to_vec())
}

pub(crate) fn check_id(id: &str) -> Result<()> {
    if id != ID {
        refuse!(
            "InvalidVpcID.NotFound",
            "The VPC '{id}' does not exist. The only one is {ID}."
        );
    }
    Ok(())
}
