package fair

import (
	"container/heap"
	"container/list"
	"net/netip"
)

// account is one client's use of a resource. It exists while used is positive.
type account struct {
	client netip.Addr
	used   int
	rank   int           // index in usage.ranking
	items  list.List     // the client's slots or waiters, oldest first
	turn   *list.Element // the client's place in Queue.turns
}

// usage tracks how much of a resource each client uses. The zero value is empty. It is not safe for concurrent use.
type usage struct {
	total    int
	accounts map[netip.Addr]*account
	ranking  ranking
}

// add charges n units to a client, and returns its account.
func (u *usage) add(client netip.Addr, n int) *account {
	a := u.accounts[client]
	if a == nil {
		if u.accounts == nil {
			u.accounts = make(map[netip.Addr]*account)
		}
		a = &account{client: client}
		u.accounts[client] = a
		heap.Push(&u.ranking, a)
	}
	u.total += n
	a.used += n
	heap.Fix(&u.ranking, a.rank)
	return a
}

// remove returns n units of an account.
func (u *usage) remove(a *account, n int) {
	u.total -= n
	a.used -= n
	if a.used > 0 {
		heap.Fix(&u.ranking, a.rank)
		return
	}
	heap.Remove(&u.ranking, a.rank)
	delete(u.accounts, a.client)
}

// largest returns an account that uses most. The usage must not be empty.
func (u *usage) largest() *account { return u.ranking[0] }

// loser returns the account that must give way so that a client can have n more units. It returns nil if no account uses more than that
// client then would, so that equal clients do not keep displacing each other.
func (u *usage) loser(client netip.Addr, n int) *account {
	if own := u.accounts[client]; own != nil {
		n += own.used
	}
	if u.total == 0 || u.largest().used <= n {
		return nil
	}
	return u.largest()
}

// ranking implements heap.Interface, with the largest account first.
type ranking []*account

func (r ranking) Len() int { return len(r) }

func (r ranking) Less(i, j int) bool { return r[i].used > r[j].used }

func (r ranking) Swap(i, j int) {
	r[i], r[j] = r[j], r[i]
	r[i].rank = i
	r[j].rank = j
}

func (r *ranking) Push(x any) {
	a := x.(*account)
	a.rank = len(*r)
	*r = append(*r, a)
}

func (r *ranking) Pop() any {
	last := len(*r) - 1
	a := (*r)[last]
	(*r)[last] = nil
	*r = (*r)[:last]
	return a
}
