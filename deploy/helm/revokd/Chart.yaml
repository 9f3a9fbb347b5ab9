apiVersion: v2
name: revokd
description: A distributed cache of revoked JWTs
home: https://github.com/revokd/revokd
version: 0.11.0
appVersion: 0.11.0
kubeVersion: ">=1.29.0-0"
