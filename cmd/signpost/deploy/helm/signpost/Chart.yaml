apiVersion: v2
name: signpost
description: A pool of Signpost, an IPNI-compatible content index, with indexers, two assigners and frontends
type: application
version: 0.1.0
