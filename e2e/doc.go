// Package e2e tests real Signpost processes. Publishers, assigners, indexers and frontends communicate over loopback, and
// the tests kill, freeze, deceive and restart them. The package contains only tests, each named for the promise that it checks.
// A test of a pool that needs no real kernel or command line belongs in package sim, which runs in virtual time.
// The benchmarks are in package bench.
//
// This directory is a separate Go module. Run all tests with `make processes e2e`, or one with `go test -C e2e -run NAME`.
//
// # Subjects
//
// The name of each file starts with its subject:
//
//	advice_    suggested commands and remedies, run as printed under signpost serve and with separate daemons
//	alerts_    alert rules and health conditions, checked on daemons with real faults
//	assigner_  failover of assigners, with signals and alerts
//	compat_    data of earlier releases, and upgrades
//	deploy_    release artifacts, the Debian package, the Kubernetes manifests and the Helm chart
//	docs_      the commands in README.md and doc, run as written
//	faults_    crashes, hangs, full disks and network failures
//	harness_   helpers for browsers, disks and monitoring; TestMain. The general ones are in internal/harness
//	ingest_    announces, syncs, mirrors and following another index
//	lookup_    lookups through frontends: cache headers, signals, and the memory for disconnects and large responses
//	operate_   the command line, settings, metrics and traces
//	pages_     web pages and the dashboard, in a real browser
//	pool_      shutdown signals to the indexers of a pool, and the speed of a large handoff
//	publish_   signpost publish
//	recovery_  snapshots, reindexing and a second site
//	security_  TLS, secrets, limits, denylists and hostile publishers
//
// The subjects share one package, so that TestMain builds the binary only once, and so that a single -parallel flag limits
// the load on the machine.
//
// # Writing tests
//
// The tests use only what a user has: flags, the ready line, HTTP, signals, Chromium, HAProxy, nginx and promtool.
// `make tools` installs these programs. Each test has its own directory for data and logs. A failing test keeps that
// directory and prints its path. Screenshots are written to the absolute path in SIGNPOST_ARTEFACTS, or else to the
// test's artifact directory (go test -artifacts).
//
// The tests run in parallel and must pass on a busy machine. They therefore wait for a state instead of sleeping. A test
// with a time limit of a few seconds runs alone, or checks the limit only in its long form. MustFind accepts no failed
// lookup; use Eventually where the test waits for a recovery. SIGNPOST_SOAK=1 selects the long forms.
package e2e
