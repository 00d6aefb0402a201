// Package objects stores files in a local directory or under a prefix in an S3-compatible bucket. Such a location
// is called a [Place], and is identified by a URL.
//
//	Parse(url) ──► Place ──► Open ──► Files: Put, Get, List, Remove …
//
// Writes are atomic: a file is either visible in full or not at all, even if the process crashes.
//
// Credentials come from environment variables such as AWS_ACCESS_KEY_ID, from the AWS shared credentials file, or
// from the machine's IAM role. They are never taken from the URL.
package objects
