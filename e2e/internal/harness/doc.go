// Package harness starts Signpost processes, publishes chains and checks lookups, for the tests in e2e and the benchmarks in e2e/bench.
// Its functions fail the test instead of returning errors. A package that uses it must call [Main] from its TestMain.
//
// Package rig has the parts that also work outside a test, including the launcher of all processes.
package harness
