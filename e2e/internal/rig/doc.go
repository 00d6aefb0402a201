// Package rig has what the benchmark programs share: the publishers of a generated workload, a client that checks lookups against its
// model, and child processes whose resources can be measured. It uses only loopback addresses, and requires Linux.
package rig
