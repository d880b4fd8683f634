//! The driver that provides Gabion directories as volumes in Kubernetes.
