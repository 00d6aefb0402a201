package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/cmd/signpost/internal/failure"
)

// This file sends the commands about advertisements to a pool that has segments. One owner writes the change to the publisher's log, and
// all replicas follow that log.

// changeLog calls change for the reader of a chain or, if that does not respond, for another owner. It returns a phrase like changeAt.
// Targets that the caller could not tell apart, because it does not know the publisher, are tried until one has the subject.
func changeLog(targets []target, change func(target) error) (where string, err error) {
	targets = ownersAmong(targets)
	if i := slices.IndexFunc(targets, func(t target) bool { return t.isReader }); i > 0 {
		targets = slices.Concat(targets[i:i+1], targets[:i], targets[i+1:])
	}
	var unavailable, notFound error
	for _, t := range targets {
		err := change(t)
		switch {
		case t.address == "":
			return "", err
		case err == nil:
			return " at " + t.address + ", for all replicas", nil
		case errors.Is(err, admin.ErrUnavailable):
			unavailable = fmt.Errorf("failed at %s: %s", t.address, failure.Text(err))
		case errors.Is(err, admin.ErrNotFound) && !t.isOwner:
			notFound = err
		default:
			return "", fmt.Errorf("at %s: %w", t.address, err)
		}
	}
	return "", cmp.Or(unavailable, notFound, admin.ErrNotFound)
}
