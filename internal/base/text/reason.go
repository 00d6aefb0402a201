package text

// stepReasons maps the values of assigner.Reason that are hard to understand to clearer descriptions. The values
// themselves are part of the API, so they cannot change.
var stepReasons = map[string]string{
	"nobody has it":                             "it has no owner",
	"it has fewer owners than wished":           "it has too few owners",
	"it has more owners than wished":            "it has too many owners",
	"its owner is none of those it is bound to": "it is pinned to other indexers",
	"the indexer is drained":                    "the indexer is draining",
	"nothing ever came of it":                   "it has never served an advertisement",
}

// StepReason converts the assigner's reason for a planned step to the text that the pool page and the commands display.
func StepReason(reason string) string {
	if description, ok := stepReasons[reason]; ok {
		return description
	}
	return reason
}
