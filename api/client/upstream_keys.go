package client

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// SharedKey is a secret header or part of the URL that the gateway sends to an upstream for all callers.
type SharedKey struct{ manifest.SecretField }

// Label names the key in a sentence.
func (k SharedKey) Label() string {
	switch k.Place {
	case manifest.PlacePath:
		return "URL's " + manifest.PathPlaceholder(k.SentAs)
	case manifest.PlaceQuery:
		return "URL parameter " + k.SentAs
	default:
		return "header " + k.SentAs
	}
}

// SharedKeys leaves out the keys that each user enters, and includes revoked ones. Neither has a value in the document.
func SharedKeys(u *manifest.Upstream) (keys []SharedKey) {
	for _, f := range u.SecretFields() {
		isEnteredByUser := u.Spec.Credential.EachUser && !f.Secret.Given()
		if f.Place != "" && !isEnteredByUser {
			keys = append(keys, SharedKey{f})
		}
	}
	return keys
}

// NeededGrant returns the grant that a probed server most probably needs.
func NeededGrant(found wire.Discovery) raftfsm.Grant {
	switch {
	case found.Issuer != "":
		return raftfsm.GrantAuthorizationCode
	case found.Status == http.StatusUnauthorized, found.Status == http.StatusForbidden:
		return raftfsm.GrantStatic
	}
	return raftfsm.GrantNone
}

// DiscoveryObstacle returns why a probe would not reach an upstream as calls do, or "" if it would.
func DiscoveryObstacle(u *manifest.Upstream) string {
	switch s := &u.Spec; {
	case s.OpenAPI != nil:
		return "only a call of an operation would show what a REST API accepts"
	case strings.Contains(s.URL, "?") || len(s.Credential.Query) > 0:
		return "a probe cannot send URL parameters"
	case len(s.Credential.Path) > 0:
		return "a probe cannot send a key in the URL's path"
	case !s.CACert.IsZero() || !s.ClientCert.IsZero():
		return "a probe cannot use the server's certificates"
	}
	return ""
}

// KeyTest is the result of trying a new key at its upstream. It is zero if there is no new key.
type KeyTest struct {
	Outcome KeyOutcome
	// Verdict continues "the new key".
	Verdict string
}

// KeyOutcome classifies a KeyTest.
type KeyOutcome int

// The outcomes of a KeyTest.
const (
	KeyUntested KeyOutcome = iota
	KeyWorks
	KeyRejected
	KeyServerUnavailable
)

// HasFailed reports whether the key should be stored only if a person insists.
func (t KeyTest) HasFailed() bool {
	return t.Outcome == KeyRejected || t.Outcome == KeyServerUnavailable
}

// Remedy returns the advice for a test that has failed.
func (t KeyTest) Remedy() string {
	if t.Outcome == KeyServerUnavailable {
		return "try again later, because the server is busy or unavailable"
	}
	return "check that the key is complete, with a scheme such as Bearer if it needs one"
}

// Risks returns a phrase that continues "the change" if r stores a key that has failed, or overwrites secrets with untested ones.
func (t KeyTest) Risks(r manifest.Replacement) []string {
	const permanently = " (a rollback needs the old one again)"
	switch fields := strings.Join(r.OverwrittenSecrets(), ", "); {
	case t.HasFailed() && fields == "":
		return []string{"stores a key that has failed its test"}
	case t.HasFailed():
		return []string{"overwrites " + fields + " with a key that has failed its test" + permanently}
	case t.Outcome == KeyUntested && fields != "":
		return []string{"overwrites " + fields + " with an untested value" + permanently}
	}
	return nil
}

// HasNewKey reports whether u contains the value of a shared key.
func HasNewKey(u *manifest.Upstream) bool {
	return slices.ContainsFunc(SharedKeys(u), func(k SharedKey) bool { return !k.Secret.Value().Empty() })
}

// TestKey lists an upstream's tools with the key that r contains, and stores nothing. Any failure to list counts against the key, because
// servers also reject keys with the status 400 or with a JSON-RPC error.
func (c *Client) TestKey(ctx context.Context, r manifest.Resource) KeyTest {
	u, isUpstream := r.(*manifest.Upstream)
	if !isUpstream {
		return KeyTest{}
	}
	untested := func(reason string) KeyTest { return KeyTest{Verdict: "was not tested: " + reason} }
	keys, credential := SharedKeys(u), &u.Spec.Credential
	switch obstacle := DiscoveryObstacle(u); {
	case !HasNewKey(u):
		return KeyTest{}
	case obstacle != "":
		return untested(obstacle)
	case len(keys) > 1 || credential.Source() != raftfsm.SourceSharedKey || credential.Assertion != nil:
		return untested("a probe sends only one header, and the server's credential has several parts")
	}
	probe := wire.DiscoveryRequest{
		URL: u.Spec.URL, Insecure: u.Spec.Insecure, Regions: u.Spec.Regions, Header: keys[0].SentAs, Secret: *keys[0].Secret,
	}
	switch found, err := c.Discover(ctx, probe); {
	case err != nil:
		return untested(err.Error())
	case found.ToolsProblem != "":
		return KeyTest{Outcome: failureOf(found.ToolsStatus), Verdict: "failed its test: " + found.ToolsProblem}
	case NeededGrant(found) == raftfsm.GrantNone:
		return untested("the server also answers without a key")
	}
	return KeyTest{Outcome: KeyWorks, Verdict: "works: the server lists its tools with it"}
}

func failureOf(status int) KeyOutcome {
	switch status {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return KeyServerUnavailable
	}
	return KeyRejected
}
