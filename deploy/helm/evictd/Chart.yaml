apiVersion: v2
name: evictd
description: Evicts pods gracefully, with responders, before the kubelet's hard thresholds are reached.
type: application
version: 0.10.0
appVersion: 0.10.0
