package advice

import (
	"context"
	"log/slog"
)

// Logger returns a logger that completes the commands of each attribute that is a Text or an error.
func (s Setup) Logger(log *slog.Logger) *slog.Logger {
	if s == (Setup{}) {
		return log
	}
	return slog.New(logHandler{log.Handler(), s})
}

// LogValue makes a logger without a Setup print the words of the message.
func (t Text) LogValue() slog.Value { return slog.StringValue(t.words) }

type logHandler struct {
	slog.Handler
	setup Setup
}

func (h logHandler) Handle(ctx context.Context, r slog.Record) error {
	completed := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for attr := range r.Attrs {
		if kind := attr.Value.Kind(); kind == slog.KindAny || kind == slog.KindLogValuer {
			switch value := attr.Value.Any().(type) {
			case Text:
				attr.Value = slog.StringValue(h.setup.Complete(value).String())
			case error:
				attr.Value = slog.AnyValue(Reword(value, h.setup.Complete))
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
