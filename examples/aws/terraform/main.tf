# An Aurora PostgreSQL cluster with a writer, a reader and a custom endpoint.

terraform {
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 5.100, < 7"
    }
  }
}

# Only this block is specific to Borealis. The key, the region and the certificate come from the environment.
provider "aws" {
  skip_metadata_api_check = true

  endpoints {
    appautoscaling = var.api_url
    ec2            = var.api_url
    iam            = var.api_url
    rds            = var.api_url
    sts            = var.api_url
  }

  default_tags {
    tags = { team = var.team }
  }
}

data "aws_vpc" "default" {
  default = true
}

data "aws_subnets" "default" {
  filter {
    name   = "vpc-id"
    values = [data.aws_vpc.default.id]
  }
}

data "aws_rds_engine_version" "default" {
  engine       = "aurora-postgresql"
  default_only = true
}

resource "aws_db_subnet_group" "this" {
  name       = var.name
  subnet_ids = data.aws_subnets.default.ids
}

resource "aws_security_group" "this" {
  name   = var.name
  vpc_id = data.aws_vpc.default.id
}

resource "aws_vpc_security_group_ingress_rule" "clients" {
  security_group_id = aws_security_group.this.id
  cidr_ipv4         = var.client_network
  ip_protocol       = "tcp"
  from_port         = 5432
  to_port           = 5432
}

resource "aws_rds_cluster_parameter_group" "this" {
  name   = var.name
  family = data.aws_rds_engine_version.default.parameter_group_family

  parameter {
    name  = "work_mem"
    value = var.work_mem_kb
  }
}

resource "aws_rds_cluster" "this" {
  cluster_identifier              = var.name
  engine                          = data.aws_rds_engine_version.default.engine
  engine_version                  = data.aws_rds_engine_version.default.version
  database_name                   = "app"
  master_username                 = "app"
  manage_master_user_password     = true
  db_cluster_parameter_group_name = aws_rds_cluster_parameter_group.this.name
  db_subnet_group_name            = aws_db_subnet_group.this.name
  vpc_security_group_ids          = [aws_security_group.this.id]
  backup_retention_period         = var.backup_retention_days
  apply_immediately               = true
  skip_final_snapshot             = true
}

resource "aws_rds_cluster_instance" "this" {
  count              = 2
  identifier         = "${var.name}-${count.index + 1}"
  cluster_identifier = aws_rds_cluster.this.id
  engine             = aws_rds_cluster.this.engine
  instance_class     = var.instance_class
  apply_immediately  = true
}

resource "aws_rds_cluster_endpoint" "reports" {
  cluster_identifier          = aws_rds_cluster.this.id
  cluster_endpoint_identifier = "${var.name}-reports"
  custom_endpoint_type        = "READER"
  static_members              = aws_rds_cluster_instance.this[*].identifier
}
