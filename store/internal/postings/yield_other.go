//go:build !linux

package postings

func yieldProcessor() {}
