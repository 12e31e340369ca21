# Four uses of terraform-aws-modules/rds-aurora, which the test copies to ./module. The provider finds the API in the environment.

provider "aws" {
  region = "eu-west-1"
}

variable "seconds" {
  default = 4
}

data "aws_vpc" "default" {
  default = true
}

resource "aws_security_group" "application" {
  name   = "application"
  vpc_id = data.aws_vpc.default.id
}

locals {
  postgresql = "aurora-postgresql"
  tags       = { seconds = var.seconds }
  rules = {
    network     = { cidr_ipv4 = "192.0.2.0/24" }
    application = { referenced_security_group_id = aws_security_group.application.id }
  }
}

module "orders" {
  source                       = "./module"
  name                         = "orders"
  engine                       = local.postgresql
  master_username              = "root"
  cluster_instance_class       = "db.t4g.medium"
  instances                    = { 1 = { ca_cert_identifier = "rds-ca-rsa2048-g1" }, 2 = {} }
  vpc_id                       = data.aws_vpc.default.id
  db_subnet_group_name         = "default"
  security_group_ingress_rules = local.rules
  apply_immediately            = true
  skip_final_snapshot          = true
  tags                         = local.tags

  engine_lifecycle_support               = "open-source-rds-extended-support-disabled"
  enabled_cloudwatch_logs_exports        = ["postgresql"]
  create_cloudwatch_log_group            = true
  cloudwatch_log_group_retention_in_days = var.seconds + 1
  cluster_parameter_group = {
    family = "aurora-postgresql15"
    parameters = [
      { name = "log_min_duration_statement", value = 1000 * var.seconds, apply_method = "immediate" },
      { name = "rds.force_ssl", value = 1, apply_method = "immediate" },
      { name = "max_wal_senders", value = 20, apply_method = "pending-reboot" },
    ]
  }
}

module "shop" {
  source                       = "./module"
  name                         = "shop"
  engine                       = "aurora-mysql"
  engine_version               = "8.0"
  master_username              = "root"
  cluster_instance_class       = "db.t4g.medium"
  instances                    = { 1 = {} }
  vpc_id                       = data.aws_vpc.default.id
  db_subnet_group_name         = "default"
  security_group_ingress_rules = local.rules
  apply_immediately            = true
  skip_final_snapshot          = true
  tags                         = local.tags

  enabled_cloudwatch_logs_exports                   = ["audit", "error", "general", "slowquery"]
  manage_master_user_password_rotation              = true
  master_user_password_rotation_schedule_expression = "rate(15 days)"
  cluster_parameter_group = {
    family = "aurora-mysql8.0"
    parameters = [
      { name = "aurora_parallel_query", value = 0, apply_method = "pending-reboot" },
      { name = "require_secure_transport", value = "ON", apply_method = "immediate" },
      { name = "long_query_time", value = var.seconds, apply_method = "immediate" },
    ]
  }
}

module "serverless" {
  source                 = "./module"
  name                   = "serverless"
  engine                 = local.postgresql
  master_username        = "root"
  cluster_instance_class = "db.serverless"
  instances              = { one = {} }
  vpc_id                 = data.aws_vpc.default.id
  db_subnet_group_name   = "default"
  apply_immediately      = true
  skip_final_snapshot    = true
  tags                   = local.tags

  enable_http_endpoint               = true
  cluster_monitoring_interval        = 60
  serverlessv2_scaling_configuration = { min_capacity = 0, max_capacity = var.seconds, seconds_until_auto_pause = 3600 }
}

module "autoscaling" {
  source                 = "./module"
  name                   = "autoscaling"
  engine                 = local.postgresql
  master_username        = "root"
  cluster_instance_class = "db.t4g.medium"
  instances              = { 1 = {} }
  vpc_id                 = data.aws_vpc.default.id
  db_subnet_group_name   = "default"
  apply_immediately      = true
  skip_final_snapshot    = true
  # The module never updates the tags of a scalable target, on AWS either.
  tags = { team = "orders" }

  autoscaling_enabled           = true
  autoscaling_max_capacity      = var.seconds
  cluster_monitoring_interval   = 60
  iam_role_use_name_prefix      = true
  iam_role_description          = "Monitoring, version ${var.seconds}"
  iam_role_path                 = "/autoscaling/"
  iam_role_max_session_duration = 1800 * var.seconds
}

resource "aws_cloudwatch_metric_alarm" "latency" {
  alarm_name          = "orders-latency"
  namespace           = "AWS/RDS"
  metric_name         = "WriteLatency"
  dimensions          = { DBClusterIdentifier = module.orders.cluster_id }
  statistic           = "Average"
  period              = 60
  evaluation_periods  = 1
  comparison_operator = "GreaterThanThreshold"
  threshold           = var.seconds
}

output "arns" {
  value = [module.orders.cluster_arn, module.shop.cluster_master_user_secret[0].secret_arn, aws_cloudwatch_metric_alarm.latency.arn]
}
