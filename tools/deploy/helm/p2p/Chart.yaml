apiVersion: v2
name: p2p
description: Peer-to-peer distribution of container images and models among the nodes of a cluster
type: application
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.25.0-0"
keywords: [p2p, registry, mirror, containerd, models]
