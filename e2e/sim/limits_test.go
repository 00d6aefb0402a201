package sim

// knownLimit names a situation in which one of the properties in the package comment cannot hold. A simulation continues after a
// violation that a known limit explains, so that the limit cannot mask a later bug. Each limit has a script in testdata/limits that
// reproduces it. If that script no longer causes the violation, TestLimits fails, and the limit should be removed.
type knownLimit string

// explain returns the known limit that accounts for a violation, or "" if there is none. The caller must hold world.mu.
func (w *world) explain(v violation) knownLimit {
	switch v.property {
	case indexedIsFound:
		return w.explainMiss(v.machine, v.record, v.sent)
	case removedIsGone:
		return w.explainStaleHit(v.machine, v.record, v.sent)
	case healthyIsRedundant:
		return v.known // a probe decides before it crashes anything
	}
	return ""
}
