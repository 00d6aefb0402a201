package roleops

// This file defines the request with which an assigner tells an indexer which publishers it is about to release.
//
// Frontends act on coverage reports that are a few seconds old. The indexer therefore marks these publishers in its report
// (admin.CoveredPublisher.Releasing), so that frontends do not mistake the deletion of a replica for the removal of its content.

// ReleasingPath is the route on the admin port. It accepts a batch of publishers, and deletes nothing. The assigner repeats the request
// while the release is planned, because the notice expires.
const ReleasingPath = "/signpost/v1/roles/releasing"
