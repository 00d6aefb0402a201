package main

// row describes one row in a table of results.
type row struct {
	label, unit string
	kind        rowKind
}

// rowKind determines how the figures of a row are shown.
type rowKind int

const (
	compared   rowKind = iota // the median of all runs, and its ratio to the reference implementation's
	uncompared                // only the median
	counted                   // the sum of all runs
)

var (
	steadyCPUPerAd     = row{"CPU time per advertisement", "µs", compared}
	backlogCPU         = row{"CPU time for the backlog", "s", compared}
	backlogCPUPerEntry = row{"CPU time per entry of the backlog", "µs", compared}
	backlogCPUPerAd    = row{"CPU time per advertisement of the backlog", "µs", compared}
	liveCPU            = row{"CPU time for the live phase", "s", compared}
	restCPU            = row{"CPU time during the final rest", "s", uncompared}
	totalCPU           = row{"total CPU time", "s", compared}
	totalCPUPerEntry   = row{"total CPU time per entry", "µs", compared}
	totalCPUPerAd      = row{"total CPU time per advertisement", "µs", compared}
	backlogTime        = row{"elapsed time for the backlog", "s", compared}
	lookupCPU          = row{"CPU time per lookup, at full speed", "µs", compared}
	peakMemory         = row{"peak memory", "MiB", compared}
	diskPerEntry       = row{"total disk per entry", "bytes", compared}
	indexPerEntry      = row{"the same without write-ahead logs", "bytes", compared}

	// The reference implementation can overload a small machine. A ratio of latencies would then only measure its queue.
	findableP50 = row{"announce to findable, p50", "ms", uncompared}
	findableP99 = row{"announce to findable, p99", "ms", uncompared}
	lookupP50   = row{"lookup latency, p50", "ms", uncompared}
	lookupP99   = row{"lookup latency, p99", "ms", uncompared}

	checkedAnswers      = row{"answers checked", "", counted}
	inconclusiveAnswers = row{"answers marked as partial, or 503", "", counted}
	wrongAnswers        = row{"wrong or failed answers", "", counted}
)

// answerRows end the table of every workload.
var answerRows = []row{checkedAnswers, inconclusiveAnswers, wrongAnswers}

// layout lists the rows that the report shows for one workload.
type layout struct {
	workload string // a value of the -workloads flag
	title    string
	rows     []row // in the workload's own table
	summary  []row // in the summary
}

// layouts lists the workloads in the order of the report.
var layouts = []layout{
	{
		workload: "mix",
		title:    "production mix",
		rows: []row{
			backlogCPU, liveCPU, restCPU, totalCPU, backlogCPUPerEntry, backlogTime, findableP50, findableP99,
			lookupP50, lookupP99, lookupCPU, peakMemory, diskPerEntry, indexPerEntry,
		},
		summary: []row{totalCPU, lookupCPU, backlogTime, peakMemory, diskPerEntry, indexPerEntry},
	},
	{
		workload: "live",
		title:    "live advertisements",
		rows:     []row{steadyCPUPerAd},
		summary:  []row{steadyCPUPerAd},
	},
	{
		workload: "tiny",
		title:    "tiny advertisements",
		rows:     []row{backlogCPUPerAd, totalCPUPerAd, backlogTime, peakMemory, diskPerEntry, indexPerEntry},
		summary:  []row{totalCPUPerAd, peakMemory, diskPerEntry},
	},
	{
		workload: "best",
		title:    "best case: huge advertisements",
		rows:     []row{backlogCPUPerEntry, totalCPUPerEntry, backlogTime, peakMemory, diskPerEntry, indexPerEntry},
		summary:  []row{totalCPUPerEntry},
	},
}
