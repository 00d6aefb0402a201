// Package apply applies one advertisement (ad) with Begin, any number of Puts, and Commit. Commit updates the
// records, the publisher's progress and the ledger in one atomic batch; commitAd in ad.go shows the steps.
// A removal can instead be committed together with the batch of the walk that has found it (walks.go).
package apply
