// Package plansim simulates pools that are too large, or fail too often, to test with real processes. The real
// [plan.Decide] assigns publishers to simulated indexers, which are called nodes. They have owners and load, but no segments:
// TestPoolHistories in store/internal/reconcile simulates those with real stores.
//
//	publishers ──▶ nodes ── View ──▶ plan of each Assigner
//	                 ▲                  │
//	                 └────── steps ─────┘
//
// Time is virtual and advances in ticks. In each tick, the nodes ingest what their publishers have published, and
// each assigner makes a plan and executes it. An assigner plans from the state that it saw in the previous tick, so
// two assigners may disagree.
//
// A World is not safe for concurrent use. A run is determined by its Config, including the seed. Only the time spent
// planning is measured with the real clock.
package plansim
