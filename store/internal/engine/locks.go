package engine

import (
	"fmt"
	"time"
)

// The engine's locks are unexported. The layers above hold them through the methods in this file, and must acquire
// them in this order:
//
//  1. lifecycle (Enter, EnterWrite, Write) keeps the databases open. Every method that uses them holds it for reading.
//     Close and recovery hold it for writing.
//  2. truncation (WithoutTruncation) keeps the log from being truncated. The locks of the quota (quota.go) precede it.
//  3. The transaction lock, txMu (Transact, BetweenTransactions), serializes transactions on rows.
//  4. The view lock (ReadView, WriteView) protects the in-memory state that is read outside transactions.
//
// Commit holds both txMu and the view lock while it updates the in-memory state, so either one suffices to read it.
// Package state uses the same two locks for its own fields. None of the locks is reentrant.

// Enter prevents the databases from being closed or reopened until Exit is called. It returns an error if they
// are not open. Every method that uses the databases must call it first.
func (s *DB) Enter() error {
	s.lifecycle.RLock()
	err := s.down
	if s.closed {
		err = ErrClosed
	}
	if err != nil {
		s.lifecycle.RUnlock()
	}
	return err
}

// EnterWrite is like Enter, but also returns an error if the disk has failed.
func (s *DB) EnterWrite() error {
	if err := s.Enter(); err != nil {
		return err
	}
	if err := s.Disk.Err(); err != nil {
		s.Exit()
		return err
	}
	return nil
}

// Exit releases the lock acquired by a successful Enter or EnterWrite.
func (s *DB) Exit() { s.lifecycle.RUnlock() }

// Write runs fn between EnterWrite and Exit, and wraps its error with Named.
func (s *DB) Write(operation string, subject fmt.Stringer, fn func() error) error {
	if err := s.EnterWrite(); err != nil {
		return err
	}
	defer s.Exit()
	return Named(operation, subject, fn())
}

// WithoutTruncation calls fn while the log cannot be truncated, and returns the error of fn. It first waits for any
// running log truncation or checkpoint. No new truncation or checkpoint starts until fn returns.
func (s *DB) WithoutTruncation(fn func() error) error {
	s.truncation.Lock()
	defer s.truncation.Unlock()
	return fn()
}

// TryWithoutTruncation is like WithoutTruncation, but returns nil without calling fn if it would have to wait.
func (s *DB) TryWithoutTruncation(fn func() error) error {
	if !s.truncation.TryLock() {
		return nil
	}
	defer s.truncation.Unlock()
	return fn()
}

// Transact calls fn with the transaction lock held, and returns its error. fn may call Begin and Commit.
func (s *DB) Transact(fn func() error) error {
	if !s.txMu.TryLock() && !s.spin() {
		s.txMu.Lock()
	}
	defer s.txMu.Unlock()
	s.lockedAt.Store(int64(time.Since(clockStart)))
	return fn()
}

// lockSpin limits spinning on the transaction lock. Transact spins only while the current transaction has run for less
// than this time. The limit exceeds the time needed to commit one ad.
const lockSpin = 60 * time.Microsecond

// clockStart is the reference time from which DB.lockedAt is measured.
var clockStart = time.Now()

// spin tries to acquire s.txMu by busy-waiting. Blocking would be slower, because waking a sleeping CPU takes longer
// than a typical transaction.
//
// Only one goroutine spins, and only until the current transaction has run for lockSpin. A transaction that takes
// longer is either large or has been descheduled, so further spinning would waste time. The goroutine does not yield,
// because on a busy machine it might not be scheduled again for many milliseconds.
func (s *DB) spin() (locked bool) {
	if !s.spinner.TryLock() {
		return false
	}
	defer s.spinner.Unlock()
	deadline := time.Duration(s.lockedAt.Load()) + lockSpin
	for !locked && time.Since(clockStart) < deadline {
		locked = s.txMu.TryLock()
	}
	return locked
}

// BetweenTransactions calls fn with the transaction lock held. Unlike Transact, it never spins, so it suits background
// work.
func (s *DB) BetweenTransactions(fn func()) {
	s.txMu.Lock()
	defer s.txMu.Unlock()
	fn()
}

// ReadView calls fn with the view lock held for reading. Commits wait for fn, so it must be quick.
func (s *DB) ReadView(fn func()) {
	s.view.RLock()
	defer s.view.RUnlock()
	fn()
}

// WriteView calls fn with the view lock held for writing, and returns its error. It is meant for loading the in-memory
// state while no transaction can run. A transaction uses Tx.After instead.
func (s *DB) WriteView(fn func() error) error {
	s.view.Lock()
	defer s.view.Unlock()
	return fn()
}
