package wait

import "sync"

// Mutex is a lock for operations that take turns waiting for the disk or the network, such as syncs of a log. Unlike
// with sync.Mutex, a goroutine that waits for it is durably blocked, so the virtual clock of testing/synctest keeps
// running. The zero value is unlocked.
type Mutex struct {
	once sync.Once
	held chan struct{}
}

func (m *Mutex) slot() chan struct{} {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	return m.held
}

// Lock waits until it has acquired m.
func (m *Mutex) Lock() { m.slot() <- struct{}{} }

// TryLock acquires m if it is unlocked, and reports whether it did.
func (m *Mutex) TryLock() bool {
	select {
	case m.slot() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock releases m, which must be locked.
func (m *Mutex) Unlock() {
	select {
	case <-m.slot():
	default:
		panic("wait: unlock of unlocked Mutex")
	}
}
