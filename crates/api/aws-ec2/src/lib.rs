//! The part of the EC2 API that database clusters need: security groups and subnets.
