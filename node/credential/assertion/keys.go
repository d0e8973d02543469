package assertion

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/sallyport-gateway/sallyport/node/keys/signing"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	pathDiscovery = raftfsm.AssertionPath + "/.well-known/openid-configuration"
	pathKeys      = "/jwks.json" // below the issuer
)

// Keys rotates and publishes the keys that sign assertions.
type Keys struct {
	*signing.Keys
	// CatchUp blocks until the local state includes every write committed before the call.
	CatchUp func(context.Context) error
}

// NewKeys returns the keys in store, whose private parts control seals.
func NewKeys(store signing.Store, control signing.Sealer, catchUp func(context.Context) error) *Keys {
	return &Keys{&signing.Keys{Purpose: signing.Assertions, Store: store, Control: control, Now: time.Now, IsNeeded: needsKeys}, catchUp}
}

func needsKeys(view raftfsm.View) bool {
	for range view.Checks() {
		return true
	}
	return slices.ContainsFunc(slices.Collect(view.Upstreams()), (*raftfsm.Upstream).NeedsAssertions)
}

// Route registers the issuer's OpenID discovery document and its key set. Every node serves them from its own state.
func (k *Keys) Route(mux *http.ServeMux) {
	mux.HandleFunc("GET "+pathDiscovery, k.serveDiscovery)
	mux.HandleFunc("GET "+raftfsm.AssertionPath+pathKeys, k.serveKeys)
}

// serveDiscovery has the fields that AWS and Google require of an issuer without an authorization endpoint.
func (k *Keys) serveDiscovery(w http.ResponseWriter, _ *http.Request) {
	issuer := k.Store.Read().AssertionIssuer()
	if issuer == "" {
		http.Error(w, ErrNoIssuer.Error(), http.StatusNotFound)
		return
	}
	writePublic(w, true, struct {
		Issuer        string   `json:"issuer"`
		Keys          string   `json:"jwks_uri"`
		ResponseTypes []string `json:"response_types_supported"`
		SubjectTypes  []string `json:"subject_types_supported"`
		Algorithms    []string `json:"id_token_signing_alg_values_supported"`
		Claims        []string `json:"claims_supported"`
	}{
		issuer, issuer + pathKeys,
		[]string{"id_token"},
		[]string{"public"},
		[]string{string(jose.ES256)},
		[]string{"iss", "sub", "aud", "iat", "exp", "jti", "act", "email", "groups"},
	})
}

func (k *Keys) serveKeys(w http.ResponseWriter, r *http.Request) {
	keys := k.Purpose.Published(k.Store.Read(), time.Now())
	if len(keys) == 0 && k.CatchUp(r.Context()) == nil { // only the first key signs as soon as it is created
		keys = k.Purpose.Published(k.Store.Read(), time.Now())
	}
	writePublic(w, len(keys) > 0, map[string][]json.RawMessage{"keys": keys})
}

func writePublic[T any](w http.ResponseWriter, mayCache bool, document T) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	if mayCache {
		w.Header().Set("Cache-Control", "public, max-age=300")
	}
	_ = json.NewEncoder(w).Encode(document) // fails if the client has disconnected
}
