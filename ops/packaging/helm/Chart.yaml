apiVersion: v2
name: gabion
description: Gabion, a distributed file system, with shared volumes and an S3 gateway
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.31.0-0"
