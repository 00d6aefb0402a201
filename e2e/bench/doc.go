// Package bench measures real Signpost processes. It produces most of the figures in doc/reference/benchmarks.md, which gives the
// command for each.
//
// The benchmarks are test functions, because each runs once and prints a table. They are skipped unless SIGNPOST_BENCH=1 is set.
// SIGNPOST_BENCH_CASES selects the cases of TestBenchWholeWay, and SIGNPOST_BENCH_POOL selects the pool sizes.
// SIGNPOST_BENCH_REPAIR_MHS sets the size of the index in TestBenchRepair.
package bench
