variable "api_url" {
  description = "The address of the Borealis API."
  type        = string
}

variable "name" {
  description = "The identifier of the cluster."
  type        = string
  default     = "shop"
}

variable "team" {
  description = "A tag for all resources."
  type        = string
  default     = "sales"
}

variable "client_network" {
  description = "The network whose clients may connect."
  type        = string
  default     = "192.0.2.0/24"
}

variable "instance_class" {
  description = "The class of both instances, which sets their memory."
  type        = string
  default     = "db.t4g.medium"
}

variable "work_mem_kb" {
  description = "PostgreSQL's work_mem."
  type        = number
  default     = 8192
}

variable "backup_retention_days" {
  description = "How far back the cluster can be restored."
  type        = number
  default     = 1
}
