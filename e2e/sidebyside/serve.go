package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/rig"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// startServe starts one process of signpost serve for each machine, and waits until they have formed a pool. With more than one
// machine, the pool has the default of two replicas. Machine n also gets the flags extra[n % len(extra)].
func (s *system) startServe(ctx context.Context, binary string, machines int, extra ...string) error {
	var joinFlags []string
	for n := range machines {
		name := fmt.Sprint("machine", n+1)
		args := []string{"serve", "--data", s.data(name), "--allow-private", "--freeze-at", "-1", "--listen", anyPort, "--listen-pool", anyPort}
		if len(extra) > 0 {
			args = append(args, strings.Fields(extra[n%len(extra)])...)
		}
		ready, err := s.startSignpost(ctx, name, binary, append(args, joinFlags...)...)
		if err != nil {
			return err
		}
		if n == 0 {
			joinFlags = []string{"--join", ready.Pool, "--token-file", filepath.Join(s.data(name), "join-token")}
		}
		member, err := membership.NewClient(s.data(name))
		if err != nil {
			return err
		}
		s.admins = append(s.admins, adminAPI{"https://" + ready.Pool, member.HTTP})
		s.find = append(s.find, ready.HTTP)
	}
	s.announce = s.find
	s.providers = s.find
	return rig.Poll(ctx, time.Minute, "the machines to form a pool", func() (bool, error) { return s.poolIsReady(ctx, binary) })
}

// poolIsReady reports whether every machine is healthy and accepts publishers. A new member accepts none until all frontends know it.
// A benchmark that started earlier would also measure how the second replica is added, which the pool confirms only after 15 seconds.
func (s *system) poolIsReady(ctx context.Context, binary string) (bool, error) {
	for _, url := range s.find {
		resp, _, err := rig.Get(ctx, url+"/health", "")
		if err != nil || resp.StatusCode != http.StatusOK {
			return false, err
		}
	}
	dir := s.data(s.daemons[0].Name())
	output, err := rig.Command(dir, binary, "pool", "list", "--json", "--data", dir).Output()
	if err != nil { // no assigner is active yet
		return false, nil
	}
	var list struct {
		Pool struct {
			Members []struct {
				State string
				New   bool
			}
		}
	}
	if err := json.Unmarshal(output, &list); err != nil {
		return false, fmt.Errorf("decode the output of signpost pool list: %w", err)
	}
	active := 0
	for _, member := range list.Pool.Members {
		if member.State == "active" && !member.New {
			active++
		}
	}
	return active == len(s.daemons), nil
}

// compact compacts the store of each machine into pages.
func (s *system) compact(binary string) error {
	for _, d := range s.daemons {
		dir := s.data(d.Name())
		if output, err := rig.Command(dir, binary, "store", "compact", "--data", dir).CombinedOutput(); err != nil {
			return fmt.Errorf("store compact: %w\n%s", err, output)
		}
	}
	return nil
}
