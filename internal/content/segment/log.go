package segment

// Log is a short name of a publisher's log. Each lookup result includes it, so that a frontend can tell which replica the result is from.
type Log [8]byte

// LogOf returns the name of a publisher's log, given its peer ID. That ends with a public key or its hash, so its last bytes identify it.
func LogOf[PeerID ~string](publisher PeerID) (l Log) {
	copy(l[:], publisher[max(len(publisher)-len(l), 0):])
	return l
}

// Chain returns the value of find.Position.Chain at the indexers that share their logs under the given name.
func (l Log) Chain(sharedBy [8]byte) (chain [16]byte) {
	copy(chain[:], sharedBy[:])
	copy(chain[len(sharedBy):], l[:])
	return chain
}

// LogOfChain is the inverse of Log.Chain.
func LogOfChain(chain [16]byte) Log { return Log(chain[len(chain)-len(Log{}):]) }
