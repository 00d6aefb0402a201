package exchange

// Outcome is what a store has done with an advertisement. Its values are those of store.Verdict, and OutcomeBorrowed.
//
// The ledger, the messages between indexers and the exported API have only a verdict and a reason. OutcomeOf and Outcome.Verdict convert
// between the two forms.
type Outcome uint8

// The outcomes. All except the last are documented as constants of store.Verdict.
const (
	OutcomePending Outcome = iota + 1
	OutcomeApplied
	OutcomeSuperseded
	OutcomeRejected
	OutcomeSkippedFrozen
	OutcomeMarkedDone
	// OutcomeBorrowed means that the store has applied the advertisement's metadata, and has left its content to a previous owner.
	OutcomeBorrowed
)

// borrowedReason is part of the store format, and members of other releases compare it, so its text must not change.
const borrowedReason = "a previous owner has its content"

// OutcomeOf returns the outcome that a verdict and its reason describe.
func OutcomeOf[V ~uint8](verdict V, reason string) Outcome {
	if Outcome(verdict) == OutcomeMarkedDone && reason == borrowedReason {
		return OutcomeBorrowed
	}
	return Outcome(verdict)
}

// Verdict is the inverse of OutcomeOf.
func (o Outcome) Verdict() (verdict uint8, reason string) {
	if o == OutcomeBorrowed {
		return uint8(OutcomeMarkedDone), borrowedReason
	}
	return uint8(o), ""
}

// CountsAsApplied reports whether the store has applied or borrowed the advertisement. Replicas count both, so that their tails stay
// comparable.
func (o Outcome) CountsAsApplied() bool { return o == OutcomeApplied || o == OutcomeBorrowed }
