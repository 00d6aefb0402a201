// Package roleops defines the requests with which an assigner changes or measures single ranges and roles of an indexer.
package roleops
