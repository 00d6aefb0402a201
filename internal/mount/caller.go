package mount

import "context"

type callerKey struct{}

// WithCaller returns the context for a request whose sender the owner of the port has authenticated under the given name.
func WithCaller(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, callerKey{}, name)
}

// Caller returns the name from WithCaller, or "" if there is none.
func Caller(ctx context.Context) string {
	name, _ := ctx.Value(callerKey{}).(string)
	return name
}
