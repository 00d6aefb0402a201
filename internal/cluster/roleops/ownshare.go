package roleops

// This file defines the request with which a pool that follows another index keeps storing its own content when it is full.
// A publisher is "own" if it announces to the pool over HTTP, and "followed" otherwise.
//
//  1. While the pool follows an index, its indexers freeze early, and keep a share of their space. That is an ordinary freeze, so all
//     publishers move to indexers that have room.
//  2. If too few of those are left for an own publisher, the assigner sends this request. The indexer stops storing the content of
//     the followed publishers, and unfreezes. As their holder, it still applies their removals.
//  3. The planner gives such an indexer only own publishers, and no copies.
//  4. Once the indexer has the room that would have ended the freeze, it keeps the share again. The planner then makes it an owner of
//     those that have too few, and the indexer gets what it has skipped.

// OwnSharePath is the route on the admin port. It accepts a batch of the own publishers, which the indexer keeps storing. It responds with
// one admin.Outcome for each publisher that it has closed.
const OwnSharePath = "/signpost/v1/roles/ownshare"
