package roleops

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// This file defines the messages with which a pool forgets a publisher that has been unresponsive for too long.
//
// Each member measures the publisher's silence, and reports a vote with its role. Until all members that keep the publisher respond
// and agree, they only hide its content. The assigner then sends each of them a [Forget]. The member deletes the content, the log and
// the role in one transaction, so a publisher that returns is new to the pool.
//
// The requests need not all succeed. If the publisher returns in between, the remaining members refuse, and the planner restores the
// missing replicas as it would after the loss of an indexer.

// These are the votes in admin.PublisherRole.Expiry. A member that objects reports none.
const (
	// ExpiryDue means that the publisher has been unresponsive for long enough.
	ExpiryDue = "due"
	// ExpiryEmpty means that the member has no content of the publisher, and cannot reach it either.
	ExpiryEmpty = "empty"
)

// ForgetPath is the route on the admin port. It accepts a batch of requests, and responds with one admin.Outcome for each.
const ForgetPath = "/signpost/v1/roles/forget"

// Forget tells a member to forget a publisher. The member refuses if it has withdrawn its vote.
type Forget struct {
	Publisher peer.ID
	// Since is admin.PublisherRole.Since of the role that ends. A delayed request therefore cannot end a later role.
	Since time.Time
}
