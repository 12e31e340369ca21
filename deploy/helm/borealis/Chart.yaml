apiVersion: v2
name: borealis
description: PostgreSQL, MariaDB or MySQL on a six-way replicated volume in three zones
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.30.0-0"
