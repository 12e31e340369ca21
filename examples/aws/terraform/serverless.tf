# A second cluster that sizes itself, with reader autoscaling and a DB proxy. No other file depends on this one.

variable "min_capacity" {
  description = "The least capacity in ACU. With 0, an idle cluster pauses."
  type        = number
  default     = 0
}

resource "aws_rds_cluster" "serverless" {
  cluster_identifier          = "${var.name}-serverless"
  engine                      = "aurora-postgresql"
  database_name               = "app"
  master_username             = "app"
  manage_master_user_password = true
  vpc_security_group_ids      = [aws_security_group.this.id]
  skip_final_snapshot         = true

  serverlessv2_scaling_configuration {
    min_capacity = var.min_capacity
    max_capacity = 4
  }
}

resource "aws_rds_cluster_instance" "serverless" {
  identifier         = "${var.name}-serverless-1"
  cluster_identifier = aws_rds_cluster.serverless.id
  engine             = aws_rds_cluster.serverless.engine
  instance_class     = "db.serverless"
}

resource "aws_appautoscaling_target" "readers" {
  service_namespace  = "rds"
  scalable_dimension = "rds:cluster:ReadReplicaCount"
  resource_id        = "cluster:${aws_rds_cluster.serverless.id}"
  min_capacity       = 1
  max_capacity       = 3
}

resource "aws_appautoscaling_policy" "cpu" {
  name               = "cpu"
  policy_type        = "TargetTrackingScaling"
  service_namespace  = aws_appautoscaling_target.readers.service_namespace
  scalable_dimension = aws_appautoscaling_target.readers.scalable_dimension
  resource_id        = aws_appautoscaling_target.readers.resource_id

  target_tracking_scaling_policy_configuration {
    target_value      = 60
    scale_in_cooldown = 300

    predefined_metric_specification {
      predefined_metric_type = "RDSReaderAverageCPUUtilization"
    }
  }
}

resource "aws_db_proxy" "this" {
  name                   = var.name
  engine_family          = "POSTGRESQL"
  role_arn               = "arn:aws:iam::123456789012:role/proxy" # It is required, but Borealis does not use it.
  vpc_subnet_ids         = data.aws_subnets.default.ids
  vpc_security_group_ids = aws_rds_cluster.serverless.vpc_security_group_ids

  auth {
    auth_scheme = "SECRETS"
    iam_auth    = "DISABLED"
    secret_arn  = aws_rds_cluster.serverless.master_user_secret[0].secret_arn
  }
}

resource "aws_db_proxy_default_target_group" "this" {
  db_proxy_name = aws_db_proxy.this.name

  connection_pool_config {
    max_connections_percent = 100
  }
}

resource "aws_db_proxy_target" "this" {
  db_proxy_name         = aws_db_proxy.this.name
  target_group_name     = aws_db_proxy_default_target_group.this.name
  db_cluster_identifier = aws_rds_cluster.serverless.id
}

resource "aws_db_proxy_endpoint" "readers" {
  db_proxy_name          = aws_db_proxy.this.name
  db_proxy_endpoint_name = "${var.name}-readers"
  vpc_subnet_ids         = data.aws_subnets.default.ids
  target_role            = "READ_ONLY"
}

output "proxy" {
  value = {
    endpoint        = aws_db_proxy.this.endpoint
    reader_endpoint = aws_db_proxy_endpoint.readers.endpoint
    port            = aws_db_proxy_target.this.port
    secret_arn      = aws_rds_cluster.serverless.master_user_secret[0].secret_arn
  }
}
