package raftfsm

import (
	"net"
	"net/url"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Hidden replaces query values when a URL is displayed.
const Hidden = "[hidden]"

// HideQuery replaces the values in a URL query with Hidden. A parameter without "=" is hidden too: some upstreams take an API key that way.
func HideQuery(query string) string {
	parts := strings.Split(query, "&")
	for i, part := range parts {
		name, value, _ := strings.Cut(part, "=")
		switch {
		case part == "":
		case strings.Trim(value, "=") == "": // a trailing "=" may be the padding of a base64 key
			parts[i] = Hidden
		default:
			parts[i] = name + "=" + Hidden
		}
	}
	return strings.Join(parts, "&")
}

// Address returns the upstream's URL for display, with query values hidden.
func (u *Upstream) Address() string {
	address, query, _ := strings.Cut(u.URL, "?")
	if u.Query != "" || query != "" {
		return address + "?" + u.Query + HideQuery(query)
	}
	return u.URL
}

// Origin returns the normalized scheme, host and port of a URL.
func Origin(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return address
	}
	port := u.Port()
	switch {
	case port != "":
	case u.Scheme == "https":
		port = "443"
	default:
		port = "80"
	}
	return u.Scheme + "://" + net.JoinHostPort(strings.ToLower(u.Hostname()), port)
}

// SealQuery moves the query of an upstream's URL, which versions below level 5 stored in plain text, into a sealed credential. The upstream
// keeps its ModifyIndex and its other credentials.
type SealQuery struct {
	Time     int64  `cbor:"1,keyasint"`
	Upstream string `cbor:"2,keyasint"`
	// Index is the upstream's ModifyIndex when the writer read it.
	Index uint64 `cbor:"3,keyasint"`
	// URL and Query replace the fields of the Upstream. Credential holds the sealed query, like PutUpstream.Query.
	URL        string     `cbor:"4,keyasint"`
	Query      string     `cbor:"5,keyasint"`
	Credential Credential `cbor:"6,keyasint"`
}

func (c *SealQuery) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableUpstreams, c.Upstream)
	switch {
	case !ok:
		return nil, ErrNotFound
	case old.ModifyIndex != c.Index || old.Query != "":
		return nil, ErrConflict
	case c.Query == "" || !strings.HasPrefix(old.URL, c.URL+"?"):
		return nil, ErrInvalid
	}
	next := *old
	next.URL, next.Query = c.URL, c.Query
	put(tx, tableUpstreams, &next)
	if err := replaceShared(tx, &next, SubjectURL, &c.Credential, c.Time); err != nil {
		return nil, err
	}
	c.removePlainURL(tx, old)
	return nil, nil
}

// removePlainURL removes the old URL, with its query, wherever it was stored as the OAuth resource. Later refreshes omit the resource,
// which requests the original grant (RFC 8707 section 2.2). Users who are in the middle of connecting have to start again.
func (c *SealQuery) removePlainURL(tx *txn, u *Upstream) {
	for _, old := range credentialsOf(tx, u.Name) {
		if old.Resource != u.URL {
			continue
		}
		next := *old
		next.Resource = ""
		if old.Subject == SubjectGateway {
			next.Resource = c.URL // here Resource records the URL through which the authorization server was discovered
		}
		put(tx, tableCredentials, &next)
	}
	for _, f := range matching(tx, tableFlows, func(f *Flow) bool { return f.Upstream == u.Name && f.Resource == u.URL }) {
		f.delete(tx)
	}
}
