output "endpoint" {
  value = aws_rds_cluster.this.endpoint
}

output "reader_endpoint" {
  value = aws_rds_cluster.this.reader_endpoint
}

output "reports_endpoint" {
  value = aws_rds_cluster_endpoint.reports.endpoint
}

output "port" {
  value = aws_rds_cluster.this.port
}

output "secret_arn" {
  value = aws_rds_cluster.this.master_user_secret[0].secret_arn
}
