package advice

import (
	"context"
	"log/slog"
)

// Logger returns a logger that completes the commands in its messages, and in the attributes "detail", "remedy" and "err".
func (s Setup) Logger(log *slog.Logger) *slog.Logger {
	if s == (Setup{}) {
		return log
	}
	return slog.New(logHandler{log.Handler(), s})
}

type logHandler struct {
	slog.Handler
	setup Setup
}

func (h logHandler) Handle(ctx context.Context, r slog.Record) error {
	completed := slog.NewRecord(r.Time, r.Level, h.setup.Complete(r.Message), r.PC)
	for attr := range r.Attrs {
		if attr.Key == "detail" || attr.Key == "remedy" || attr.Key == "err" {
			before := attr.Value.String()
			if after := h.setup.Complete(before); after != before {
				attr.Value = slog.StringValue(after)
			}
		}
		completed.AddAttrs(attr)
	}
	return h.Handler.Handle(ctx, completed)
}

func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return logHandler{h.Handler.WithAttrs(attrs), h.setup}
}

func (h logHandler) WithGroup(name string) slog.Handler {
	return logHandler{h.Handler.WithGroup(name), h.setup}
}
