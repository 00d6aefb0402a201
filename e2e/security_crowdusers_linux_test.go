package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

const (
	crowdLookupPause  = 4 * time.Millisecond
	crowdPublishPause = 5 * time.Second
	// crowdNewcomerEvery is the number of advertisements of the established publisher after which a new publisher appears.
	crowdNewcomerEvery = 6
)

// crowdUsers are the well-behaved users of TestServeWithstandsACrowd: a client at an address of its own, an established publisher, and
// new publishers.
type crowdUsers struct {
	t           *testing.T
	machines    []*harness.Served
	client      *http.Client
	established *harness.Ledger
	keys        []multihash.Multihash // present, removed and unknown multihashes, whose results no longer change
	want        harness.Index
	rounds      int
}

// crowdPhase is what the users have observed in one phase of the test.
type crowdPhase struct {
	p99            time.Duration
	slowestContent time.Duration // the longest time from an announce until its content was found
	cpuShare       float64       // the average number of cores that the machines used together
	memory         int64         // the anonymous resident memory of all machines at the end, in bytes
}

func newCrowdUsers(t *testing.T, machines []*harness.Served) *crowdUsers {
	u := &crowdUsers{t: t, machines: machines, client: clientFrom(t, "127.0.0.3"), want: make(harness.Index)}
	u.established = harness.NewLedger(t, "established")
	u.established.Publish(200)
	u.established.Publish(1000)
	u.established.WithdrawOldest()
	u.established.Announce(machines[0].HTTP)
	for _, m := range machines {
		harness.Eventually(t, "the first content is found", func() error { return u.established.Want.Check(m.HTTP) })
	}
	for key, want := range u.established.Want {
		u.keys = append(u.keys, multihash.Multihash(key))
		u.want[key] = want
	}
	u.keys = append(u.keys, harness.Multihashes("unknown", 1000)...)
	return u
}

// clientFrom returns an HTTP client whose connections come from the given loopback address.
func clientFrom(t *testing.T, ip string) *http.Client {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}
	client := &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, MaxIdleConnsPerHost: 32}, Timeout: harness.Patience}
	t.Cleanup(client.CloseIdleConnections)
	return client
}

// measure publishes content and checks lookups for the given time.
func (u *crowdUsers) measure(name string, length time.Duration) (phase crowdPhase) {
	u.t.Helper()
	start, cpuAtStart := time.Now(), u.cpuTime()
	ctx, cancel := context.WithTimeout(u.t.Context(), length)
	done := make(chan struct{})
	var latencies []time.Duration
	go func() {
		defer close(done)
		latencies = u.checkLookups(ctx)
	}()
	defer func() {
		cancel()
		<-done
	}()
	for ok := true; ok; ok = pause(ctx, crowdPublishPause) {
		phase.slowestContent = max(phase.slowestContent, u.publish(u.established))
		if u.rounds%crowdNewcomerEvery == 1 {
			newcomer := harness.NewLedger(u.t, fmt.Sprint("newcomer ", u.rounds))
			phase.slowestContent = max(phase.slowestContent, u.publish(newcomer))
		}
		u.rounds++
	}
	<-done

	slices.Sort(latencies)
	phase.p99 = latencies[(len(latencies)-1)*99/100]
	phase.cpuShare = float64(u.cpuTime()-cpuAtStart) / float64(time.Since(start))
	for _, m := range u.machines {
		phase.memory += harness.ProcNumber(u.t, m.Process, "status", "RssAnon:") << 10
	}
	u.t.Logf("%s: %d lookups, p50 %v, p99 %v; new content within %v; %.3f cores, %d MiB", name, len(latencies), latencies[len(latencies)/2],
		phase.p99, phase.slowestContent.Round(time.Millisecond), phase.cpuShare, phase.memory>>20)
	return phase
}

func (u *crowdUsers) cpuTime() (sum time.Duration) {
	for _, m := range u.machines {
		sum += harness.CPUTime(u.t, m.Process)
	}
	return sum
}

// publish announces one new advertisement, and returns how long it took until a lookup found it.
func (u *crowdUsers) publish(l *harness.Ledger) time.Duration {
	u.t.Helper()
	l.Publish(10)
	key := l.Ads[len(l.Ads)-1].Multihashes[0]
	base := u.machines[u.rounds%len(u.machines)].HTTP
	start := time.Now()
	l.Announce(base)
	harness.Eventually(u.t, fmt.Sprintf("the new content of %s is found", l.ID), func() error {
		return u.lookUp(base, key, l.Want[string(key)])
	})
	return time.Since(start)
}

// checkLookups sends lookups to all machines in turn until ctx ends or one is wrong, and returns their latencies.
func (u *crowdUsers) checkLookups(ctx context.Context) (latencies []time.Duration) {
	for n := 0; n == 0 || pause(ctx, crowdLookupPause); n++ {
		m, key := u.machines[n%len(u.machines)], u.keys[n%len(u.keys)]
		start := time.Now()
		err := u.lookUp(m.HTTP, key, u.want[string(key)])
		latencies = append(latencies, time.Since(start))
		if err != nil {
			u.t.Errorf("lookup of %s on %s: %v", key.B58String(), m.Name, err)
			break
		}
	}
	return latencies
}

func (u *crowdUsers) lookUp(base string, key multihash.Multihash, want []harness.Holding) error {
	resp, body, err := rig.GetWith(u.t.Context(), u.client, base+"/cid/"+harness.Raw(key).String(), harness.AsJSON)
	if err != nil {
		return err
	}
	var got []harness.Holding
	if resp.StatusCode != http.StatusNotFound {
		if err := harness.ExpectOK(harness.Answer{Status: resp.StatusCode, Header: resp.Header, Body: body}, harness.AsJSON); err != nil {
			return err
		}
		var r find.Response
		if err := json.Unmarshal(body, &r); err != nil || len(r.MultihashResults) != 1 {
			return fmt.Errorf("got the response %q", body)
		}
		if got, err = harness.Holdings(r.MultihashResults[0].ProviderResults); err != nil {
			return err
		}
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("got %q, want %q", got, want)
	}
	return nil
}
