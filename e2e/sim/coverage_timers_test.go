package sim

var (
	shortened = byStep(`pool .* timers=\S+`)
	// Indexers run for eight hours beside a broken publisher, or for over a day beside a dead one.
	eightHours = byStep(`idle 8h`)
	overADay   = byStep(`expire`)

	isUnit       = omitted("It converts a rate or a duration, and nothing waits for it.")
	isLimit      = omitted("It limits a setting, a request or an estimate, and nothing waits for it.")
	isDisplay    = omitted("It affects only what pages, logs or health show.")
	isUnarmed    = omitted("It is the initial value of a timer or a time that is replaced before its first use.")
	isImported   = omitted("It is a default of storetheindex, which the conversion of its settings compares with ours.")
	isAdvice     = omitted("It affects only pool advice, which changes nothing.")
	notSimulated = omitted("The simulator does not run this component.")
	needsWeeks   = omitted("It cannot be shortened, and even a single indexer takes minutes of CPU time to get there.")
	needsPoolDay = omitted("It cannot be shortened, and a day of a whole pool takes minutes of CPU time.")
)

// timerCoverage has an entry for each result of findTimers.
var timerCoverage = map[string]coverage{
	"indexer/internal/liveness.DefaultPollInterval":    shortened,
	"indexer/internal/liveness.DefaultPollRetry":       shortened,
	"indexer/internal/liveness.DefaultDeactivateAfter": shortened,
	"indexer/internal/liveness.DefaultRemoveAfter":     shortened,
	"indexer/internal/liveness.firstPurgeAfter":        shortened,
	"indexer/internal/liveness.purgeInterval":          shortened,
	"indexer.DefaultScrubInterval":                     shortened,

	"assigner/internal/pool.StaleAfter":      byStep(`wait 70m`),
	"internal/cluster/checkin.downRetention": byStep(`wait 70m`),

	"assigner/internal/pool.longest":             isLimit,
	"store/internal/transfer.maxSealPause":       isLimit,
	"indexer/internal/growth.longTerm":           eightHours,
	"ingest.AdRetryMax":                          eightHours,
	"ingest.GiveUpAfter":                         eightHours,
	"ingest.recheckAfter":                        eightHours,
	"indexer/internal/growth.publisherRateFade":  overADay,
	"indexer/internal/liveness.retryAnnounceFor": overADay,
	"ingest.reinstateWithin":                     overADay,
	"ingest.tryUnverifiedFor":                    overADay,
	"ingest/ipnisync/ipnihttp.timeoutMemory":     overADay,

	"ingest.headLagTimeout":                         omitted("Simulated publishers have no cache that could serve an old head."),
	"indexer/internal/liveness.defaultGrace":        needsWeeks,
	"indexer/internal/liveness.defaultGraceRetry":   needsWeeks,
	"indexer/internal/damage.repairWindow":          needsWeeks,
	"assigner/internal/delivery.keepJournalled":     needsPoolDay,
	"internal/serve/membership.certificateValidity": needsPoolDay,
	"internal/serve/membership.renewAfter":          needsPoolDay,
	"internal/cluster/discovery.downRetention":      needsPoolDay,
	"assigner/internal/control.ProposalAge":         needsTwoPeople,

	"cmd/signpost/internal/publisher.lostAfter":        notSimulated,
	"cmd/signpost/internal/publisher.unconfirmedLimit": notSimulated,
	"indexer/internal/intake.registerExpiry":           notSimulated,
	"indexer/internal/intake.registerWindow":           notSimulated,
	"ingest/publish.gatewayDuration":                   notSimulated,
	"internal/features/fallback.maxPause":              notSimulated,
	"internal/features/follow.checkRetryMax":           notSimulated,
	"internal/features/follow.maxRetryAfter":           notSimulated,
	"internal/features/mirrorprune.checkEvery":         notSimulated,
	"internal/network/objects.maxTempFileAge":          notSimulated,

	"assigner/internal/pool.growthSpan":  isAdvice,
	"assigner/internal/pool.minObserved": isAdvice,

	"cmd/signpost/internal/storetheindex.defaultDeactivateAfter": isImported,
	"cmd/signpost/internal/storetheindex.defaultPollInterval":    isImported,
	"cmd/signpost/internal/storetheindex.defaultPollRetryAfter":  isImported,
	"cmd/signpost/internal/storetheindex.defaultPollStopAfter":   isImported,

	"api/admin.MaxHold":                    isLimit,
	"cmd/signpost.maxCacheLifetime":        isLimit,
	"cmd/signpost.maxDrain":                isLimit,
	"indexer/internal/growth.forecastMax":  isLimit,
	"indexer/internal/registry.maxPolling": isLimit,
	"internal/serve/membership.maxSilence": isLimit,
	"assigner/internal/monitor.FullIn":     isLimit,
	"assigner/internal/monitor.AllFullIn":  isLimit,

	"assigner/internal/plan.daysLeft":   isUnit,
	"assigner/internal/pool.newPlanner": isUnit,
	"ingest.checkAds":                   isUnit,
	"ingest.hourlyLimiter":              isUnit,

	"api/find.stuck":                   isUnarmed,
	"internal/network/fastpath.timer":  isUnarmed,
	"store/internal/postings.newPacer": isUnarmed,

	"internal/features/adstatus.addIndexTimes":    isDisplay,
	"internal/features/adstatus.drawIndexTimes":   isDisplay,
	"internal/features/adstatus.indexPeriod":      isDisplay,
	"api/frontend.falseNegativeDisplayTime":       isDisplay,
	"assigner/internal/charts.day":                isDisplay,
	"assigner/internal/monitor.New":               isDisplay,
	"internal/features/poolpage.AllFull":          isDisplay,
	"internal/features/poolpage.Doubt":            isDisplay,
	"cmd/signpost.logCertificateExpiry":           isDisplay,
	"cmd/signpost/internal/loglimit.longInterval": isDisplay,
	"indexer/internal/diskwatch.nearDay":          isDisplay,
	"ingest.indexPeriod":                          isDisplay,
	"internal/base/text.Took":                     isDisplay,
	"internal/base/webui.timeAxis":                isDisplay,
	"internal/network/certexpiry.notice":          isDisplay,
}
