package wire

import (
	"context"
	"fmt"
)

// Local identifies a caller on the node's local admin socket, who needs no token.
type Local struct {
	Node string
	User string // the caller's Unix uid, empty if unknown
	Role Role
}

func (l Local) String() string {
	if l.User == "" {
		return "local administration at node " + l.Node
	}
	return fmt.Sprintf("local administration at node %s (uid %s)", l.Node, l.User)
}

type localKey struct{}

// WithLocal marks a request as coming from the local admin socket. The calling code must have verified that it does.
func WithLocal(ctx context.Context, l Local) context.Context {
	return context.WithValue(ctx, localKey{}, l)
}

// LocalOf returns the local caller that WithLocal stored in ctx, if any.
func LocalOf(ctx context.Context) (l Local, ok bool) {
	l, ok = ctx.Value(localKey{}).(Local)
	return l, ok
}
