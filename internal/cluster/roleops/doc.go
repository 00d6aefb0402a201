// Package roleops defines the requests with which an assigner orders copies and drops, and ends the roles of an indexer.
package roleops
