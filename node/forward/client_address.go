package forward

import (
	"context"
	"net/http"
)

type clientAddressKey struct{}

func withClientAddress(r *http.Request, address string) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), clientAddressKey{}, address))
}

// ClientAddress returns the address of the client whose page request has the context ctx, or "". For a forwarded request it is what the
// other node reported, so no decision about access may rely on it.
func ClientAddress(ctx context.Context) string {
	address, _ := ctx.Value(clientAddressKey{}).(string)
	return address
}
