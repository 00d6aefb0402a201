package control

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
)

// This file compares the policies and denylists that the members report.

// rulesSpreadWithin is how long the members' rules may differ before health reports it. A change needs that long to reach all of them.
const rulesSpreadWithin = 10 * time.Second

// differingRules returns the detail of the condition health.PolicyDiffers.
func (ctl *Controller) differingRules(now time.Time) string {
	detail := describeDifferences(ctl.Pool.Registry.Members(now), ctl.Requests.Policy(), ctl.Frontends.Denylists(now))
	if detail == "" {
		ctl.rulesDifferSince.Store(nil)
		return ""
	}
	ctl.rulesDifferSince.CompareAndSwap(nil, &now)
	if since := ctl.rulesDifferSince.Load(); since == nil || now.Sub(*since) < rulesSpreadWithin {
		return ""
	}
	return detail
}

// describeDifferences says how the rules of the responding members differ, or returns "". frontendLists has the addresses of the
// frontends, by their denylist. It does not compare frontends with indexers, because a pool may give its denylist to only one kind.
func describeDifferences(members []pool.Seen, current *poolpolicy.Policy, frontendLists map[string][]string) string {
	var unable, behind, details []string
	var upToDate []pool.Seen
	for _, m := range members {
		switch {
		case !m.Up:
		case m.Facts.Node.Rules == nil:
			unable = append(unable, m.Host())
		case !hasApplied(m, current):
			behind = append(behind, m.Host())
		default:
			upToDate = append(upToDate, m)
		}
	}
	if len(unable) > 0 && !current.IsEmpty() {
		details = append(details, "the pool's policy is not supported by the release on "+listHosts(unable))
	}
	if len(behind) > 0 {
		details = append(details, "the pool's current policy has not been applied on "+listHosts(behind))
	}
	if groups := groupByRules(upToDate, func(r *admin.Rules) string { return r.Policy }); len(groups) > 1 {
		details = append(details, "the indexers' own policies differ: "+describeGroups(groups))
	}
	details = append(details, differingReaders(members)...)
	if groups := groupByRules(members, denylistOf); len(groups) > 1 {
		details = append(details, "the denylists differ: "+describeGroups(groups))
	} else if len(frontendLists) > 1 {
		details = append(details, "the frontends' denylists differ: "+describeGroups(frontendLists))
	}
	return strings.Join(details, "; ")
}

// differingReaders describes the settings that would affect a publisher differently depending on the owner that reads its chain.
func differingReaders(members []pool.Seen) (details []string) {
	members = slices.DeleteFunc(slices.Clone(members), func(m pool.Seen) bool { return !m.Up || !m.Facts.HasSecret() })
	mirrors := groupByRules(members, func(r *admin.Rules) string { return strconv.FormatBool(r.Reading.HasMirror) })
	if len(mirrors) > 1 {
		without := listHosts(mirrors["false"])
		details = append(details, "the mirror misses the chains that are read on "+without+", where --mirror is not set")
	}
	for _, quota := range []struct {
		flag string
		of   func(*admin.Rules) string
	}{
		{"--publisher-ads", func(r *admin.Rules) string { return strconv.FormatInt(r.Reading.AdsAnHour, 10) }},
		{"--publisher-bytes", func(r *admin.Rules) string { return strconv.FormatInt(r.Reading.BytesAnHour, 10) }},
	} {
		groups := groupByRules(members, quota.of)
		if len(groups) < 2 {
			continue
		}
		var parts []string
		for _, value := range slices.Sorted(maps.Keys(groups)) {
			parts = append(parts, value+" on "+listHosts(groups[value]))
		}
		details = append(details, quota.flag+" is "+text.Some(parts, maxListedIndexers, ", but "))
	}
	return details
}

// hasApplied reports whether a member has reported that it applies a policy, and has made its deletions.
func hasApplied(m pool.Seen, current *poolpolicy.Policy) bool {
	return m.Facts != nil && m.Facts.Applies(current) && !m.Facts.Node.Rules.Deleting
}

func denylistOf(r *admin.Rules) string { return checkin.DenylistID(r.Denylist) }

// groupByRules returns the hosts of the responding members, by a property of their rules.
func groupByRules(members []pool.Seen, property func(*admin.Rules) string) map[string][]string {
	groups := make(map[string][]string)
	for _, m := range members {
		if m.Up && m.Facts.Node.Rules != nil {
			key := property(m.Facts.Node.Rules)
			groups[key] = append(groups[key], m.Host())
		}
	}
	return groups
}

// describeGroups lists hosts by the start of a digest.
func describeGroups(groups map[string][]string) string {
	var parts []string
	for _, digest := range slices.Sorted(maps.Keys(groups)) {
		parts = append(parts, fmt.Sprintf("%.8s on %s", digest, listHosts(groups[digest])))
	}
	return text.Some(parts, maxListedIndexers, ", but ")
}

func listHosts(hosts []string) string {
	return text.Some(slices.Sorted(slices.Values(hosts)), maxListedIndexers, ", ")
}

// effectiveSettings returns the value of IntentsPage.Settings.
func (ctl *Controller) effectiveSettings() map[string]string {
	settings := map[string]string{"replication": strconv.Itoa(ctl.Pool.Replicas())}
	maps.Copy(settings, ctl.Settings)
	add := func(flag string, groups map[string][]string) {
		if len(groups) > 0 {
			settings[flag] = strings.Join(slices.Sorted(maps.Keys(groups)), " or ")
		}
	}
	members := ctl.Pool.Registry.Members(time.Now())
	add("any-publisher", groupByRules(members, func(r *admin.Rules) string { return strconv.FormatBool(r.AnyPublisher) }))
	add("denylist", groupByRules(members, denylistOf))
	if settings["denylist"] == checkin.NoDenylist {
		add("denylist", ctl.Frontends.Denylists(time.Now()))
	}
	return settings
}
