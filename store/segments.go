package store

import (
	"errors"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/convert"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/transfer"
)

// Segments reports whether this binary was built with the tag "segments". Its stores then keep a log of facts for each publisher, in an
// unreleased format, and convert older directories when they open them. doc/engineers/segments.md describes that model.
const Segments = FormatNumber == engine.SegmentsFormat

// The types through which package ingest writes those logs.
type (
	Reader        = reconcile.Reader
	Advertisement = reconcile.Advertisement
	Walk          = reconcile.Walk
	Recorded      = reconcile.Recorded
	Waiting       = reconcile.Waiting
	Upload        = reconcile.Upload
	Reading       = rows.Reading
)

// Their errors.
var (
	ErrLogBusy   = factlog.ErrBusy
	ErrNotOwner  = factlog.ErrNotOwner
	ErrNotWanted = reconcile.ErrNotWanted
)

// VerdictOf returns the verdict by which the APIs and the metrics know an outcome.
func VerdictOf(outcome facts.Outcome) Verdict { return reconcile.VerdictOf(outcome) }

func withSwitch(cfg Config) Config {
	cfg.Segments = cfg.Segments || Segments
	return cfg
}

func openSegments(cfg Config) (*Store, error) {
	s, reader, reports, err := open.Bridged(cfg)
	if err != nil {
		return nil, err
	}
	// A crash may have come between a freeze or a thaw and its report. A store whose disk is full must still open.
	if err := reports.Refresh(); err != nil && !errors.Is(err, ErrFailed) {
		return nil, errors.Join(err, s.Close())
	}
	st := newStore(s)
	st.Reader, st.bridge = reader, reports
	st.Stream, st.Copies = transfer.NewStream(reader), transfer.New(reader.Logs)
	st.Migration = convert.NewStore(reader.Logs)
	return st, nil
}
