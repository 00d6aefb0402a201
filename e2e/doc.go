// Package e2e tells whole-cluster stories against real processes of our
// binary: publishers, an assigner, indexers and a frontend that talk over
// loopback as they would over a network, are killed, frozen, lied to and
// started again. Each test is named for the promise it holds.
//
// One test types what README.md and the pages of doc show, from top to bottom.
//
// The package ships nothing. TestMain builds cmd/signpost once, as it is
// shipped. Each test has a directory of its own for data and logs. A test that fails
// keeps it and prints its path.
//
// The tests use what a user has: flags, the ready line, HTTP, signals, a browser
// (Chromium), a load balancer (HAProxy), a cache (nginx), and promtool, which evaluates the alert rules of
// doc/reference over what daemons with a fault show. `make tools` installs these. Screenshots
// go where SIGNPOST_ARTEFACTS says, an absolute path, or to the test's artefacts
// (go test -artifacts), never into the repository.
//
// The tests run at the same time and have to pass on a busy machine. So they wait for a
// state and not for a time, and a limit of time holds in the long forms only.
// SIGNPOST_SOAK=1 runs those. SIGNPOST_BENCH=1 gives the figures of doc/reference/benchmarks.md:
// the whole way, of the cases that SIGNPOST_BENCH_CASES names or of all, announces, and
// pools of the sizes in SIGNPOST_BENCH_POOL.
package e2e
