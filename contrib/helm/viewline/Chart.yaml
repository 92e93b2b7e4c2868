apiVersion: v2
name: viewline
description: A sharded, transactional key-value store, with an HTTP gateway
version: 1.6.0-dev
appVersion: 1.6.0-dev
kubeVersion: ">=1.30.0-0" # for the sleep action of preStop
