package authserver

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A node that serves under an allowance cannot reach the leader, which signs access tokens, and many clients forget their sign-in when a
// refresh fails. The node therefore issues local tokens. It signs them with a key that exists only in its memory, so no other node accepts
// them, and a compromised edge gains nothing. Package identity lets them expire when the node is fresh again.
//
// Nothing is written to the replicated state. The client keeps its refresh token, which is still unspent when the leader is back.

const (
	// localKeyPrefix begins the id of each key for local tokens.
	localKeyPrefix = "local-"
	// localRefreshLifetime is the longest lifetime of a signed-in client's local token. VS Code takes any 401 for the end of its sign-in, so
	// it must replace a local token by itself before the node refuses that token. It does so when less than five minutes are left, which
	// here is after two seconds. With five minutes or less, it would refresh in a loop.
	localRefreshLifetime = 5*time.Minute + 2*time.Second
)

// errForeignLocalToken differs from ErrUnknownKey, because catching up with the leader would not make the key known.
var errForeignLocalToken = fmt.Errorf("%w: it was valid only at one node, while that node was cut off, so get a new token", ErrToken)

// ServeLocalToken answers a token request with a local token if the node serves under an allowance. If it reports false, it has written
// nothing. It never refuses a request: the state may be too old to know the client or the token, and clients discard their sign-in at a
// refusal.
func (s *Server) ServeLocalToken(w http.ResponseWriter, r *http.Request) (isServed bool) {
	if !s.conf.IsCutOffSince(s.now()) {
		return false
	}
	given, err := s.grantLocally(w, r)
	if err != nil {
		s.log.Info("this node is cut off, and cannot answer a token request by itself", "error", err)
		return false
	}
	s.countTokenRequest(r.PostForm.Get("grant_type"), nil)
	setCommonHeaders(w.Header())
	writeJSON(w, http.StatusOK, given)
	return true
}

func (s *Server) grantLocally(w http.ResponseWriter, r *http.Request) (*tokenResponse, error) {
	form, err := readForm(w, r)
	if err != nil {
		return nil, err
	}
	view := s.store.Read()
	grant, ok := map[string]grantFunc{grantRefresh: s.refreshLocally, grantCredentials: s.clientCredentials}[form.Get("grant_type")]
	switch {
	case !ok || !isEnabled(view):
		return nil, errors.New("only the leader serves this grant")
	case form.Has("client_assertion"):
		return nil, errors.New("only the leader knows whether a client assertion has been used")
	}
	c, ok := publicClientOf(view, r, form)
	if !ok {
		if c, err = s.authenticate(r.Context(), view, r, form); err != nil {
			return nil, err
		}
	}
	request, err := newTokenRequest(view, c, form)
	if err != nil {
		return nil, err
	}
	request.isLocal = true
	return grant(r.Context(), request)
}

// publicClientOf identifies a client without a secret or key by the authorization of its refresh token. Editors describe themselves in
// metadata documents, which only the leader has cached, and which a site that is cut off may be unable to fetch.
func publicClientOf(view raftfsm.View, r *http.Request, form url.Values) (*client, bool) {
	sent, err := readCredentials(r, form)
	a, ok := AuthorizationOfRefreshToken(view, form.Get("refresh_token"))
	if err != nil || !ok || !a.IsPublicClient || a.Client != sent.id {
		return nil, false
	}
	return &client{id: a.Client, agent: agentOf(view, a.Client)}, true
}

// refreshLocally is the refresh token grant without the rotation. Only the leader can tell a retry from a theft, so a spent token fails.
func (s *Server) refreshLocally(ctx context.Context, r *tokenRequest) (*tokenResponse, error) {
	a, token, err := s.prepareRefresh(ctx, r)
	if err != nil {
		return nil, err
	}
	presented := r.form.Get("refresh_token")
	if a.ExpireTime <= s.now().UnixMilli() || !isUnspent(a, hashOf(presented)) {
		return nil, fmt.Errorf("the refresh token of authorization %s is unknown, spent or expired", a.ID)
	}
	token.IsLocal = true
	return s.issueWithRefreshToken(ctx, token, a.CreateIndex, presented)
}

func isUnspent(a *raftfsm.Authorization, hash []byte) bool {
	return slices.ContainsFunc(a.RefreshTokens, func(t raftfsm.RefreshToken) bool { return t.SpentTime == 0 && bytes.Equal(t.Hash, hash) })
}

// localKey holds the key that signs the local tokens of the latest partition.
type localKey struct {
	mu      sync.Mutex // protects the following
	key     *jose.JSONWebKey
	created time.Time
}

// current returns the key of the ongoing partition. It replaces a key that is older than the node's last contact with the leader.
func (l *localKey) current(now time.Time, isCutOffSince func(time.Time) bool) (*jose.JSONWebKey, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.key != nil && isCutOffSince(l.created) {
		return l.key, nil
	}
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate a key for local tokens: %w", err)
	}
	l.key = &jose.JSONWebKey{Key: private, KeyID: localKeyPrefix + strings.ToLower(rand.Text()[:12])}
	l.created = now
	return l.key, nil
}

// public returns the public key with an id, or errForeignLocalToken.
func (l *localKey) public(id string) (jose.JSONWebKey, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.key == nil || l.key.KeyID != id {
		return jose.JSONWebKey{}, errForeignLocalToken
	}
	return l.key.Public(), nil
}
