package identity

import (
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// ForwardedToken is the Authorization header of an agent's request, and the path for which it must be valid. The leader authenticates it
// again, so that an edge cannot write for callers that it has never seen.
type ForwardedToken struct {
	header   crypto.Secret
	audience string
}

// NewForwardedToken returns the token of a request with these headers.
func NewForwardedToken(h http.Header, audience string) ForwardedToken {
	return ForwardedToken{crypto.SecretString(h.Get("Authorization")), audience}
}

// Request returns the header and the path with which to authenticate the token.
func (t ForwardedToken) Request() (http.Header, string) {
	return http.Header{"Authorization": {t.header.ExposeString()}}, t.audience
}

// MarshalText implements encoding.TextMarshaler, for the request to the leader.
func (t ForwardedToken) MarshalText() ([]byte, error) {
	return []byte(t.audience + "\n" + t.header.ExposeString()), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (t *ForwardedToken) UnmarshalText(text []byte) error {
	audience, header, _ := strings.Cut(string(text), "\n")
	*t = ForwardedToken{crypto.SecretString(header), audience}
	return nil
}

// ForwardedCall describes a caller's request to an upstream, so that a voter can authenticate and authorize it again.
type ForwardedCall struct {
	Upstream string `json:"upstream"`
	Toolset  string `json:"toolset,omitempty"`
	// Header has the caller's Authorization header, and the headers that policies can read.
	Header     http.Header `json:"header,omitempty"`
	Era        string      `json:"era,omitempty"`
	RemoteAddr string      `json:"remoteAddr,omitempty"`
	// Admin is set if an administrator or a health check lists the upstream's tools.
	Admin bool `json:"admin,omitempty"`
}
