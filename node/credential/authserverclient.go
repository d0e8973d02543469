package credential

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/loopback"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// authServerClient sends discovery and token requests to authorization servers, with one set of trusted CAs and allowed networks.
type authServerClient struct {
	*discovery.Client
	tokens *tokenclient.Client
}

// lookupTimeout is the timeout of optional lookups that a request waits for.
const lookupTimeout = 5 * time.Second

// ask sends a token request. issuer may be empty. If no client authentication method is configured, it takes one from the server's
// metadata.
func (o *authServerClient) ask(ctx context.Context, issuer string, r tokenclient.Request) (tokenclient.Response, error) {
	if r.Auth.Method == "" && !r.Auth.Secret.Empty() {
		var server discovery.ServerMetadata
		if issuer != "" {
			soon, cancel := context.WithTimeout(ctx, lookupTimeout)
			server, _ = o.Server(soon, issuer) // on failure, the provider's profile decides
			cancel()
		}
		r.Auth.Method = provider.For(issuer, cmp.Or(server.TokenEndpoint, r.Endpoint)).SecretAuth(server.TokenEndpointAuthMethodsSupported)
	}
	return o.tokens.Do(ctx, r)
}

// authServerClients caches one authServerClient per combination of CA and allowed networks.
type authServerClients struct {
	userAgent string
	origin    originSecrets // set by New
	cache     lru.Cache[authServerClientKey, *authServerClient]
}

type authServerClientKey struct {
	ca    [sha256.Size]byte
	allow string
	// upstream is the ModifyIndex and name of an upstream whose origin needs secrets, or empty.
	upstream string
}

const maxAuthServerClients = 256

func newAuthServerClients(version string) *authServerClients {
	return &authServerClients{
		userAgent: "sallyport/" + version,
		cache:     lru.New[authServerClientKey, *authServerClient](lru.Limits{Entries: maxAuthServerClients, Idle: time.Hour}),
	}
}

// of returns the client for an upstream's authorization server. An issuer that the operator configured may be on any network. One that the
// upstream names must be public, in the Cluster's spec.networks, or on loopback if the upstream is too.
func (o *authServerClients) of(view raftfsm.View, u *raftfsm.Upstream) (*authServerClient, error) {
	return o.within(u, allowedNetworks(view, u))
}

// within is like of, with the allowed networks given.
func (o *authServerClients) within(u *raftfsm.Upstream, networks []string) (*authServerClient, error) {
	if !needsOriginAccess(u) {
		return o.get(u.CACert, networks)
	}
	return o.getWithAccess(u.CACert, networks, fmt.Sprint(u.ModifyIndex, " ", u.Name), o.origin.access(u))
}

func allowedNetworks(view raftfsm.View, u *raftfsm.Upstream) []string {
	// Without authorizeURL, the authorization code grant ignores tokenURL and discovers its server, so tokenURL must not lift the restriction.
	usesTokenURL := u.TokenURL != "" && u.Grant != raftfsm.GrantAuthorizationCode
	if u.Issuer != "" || u.Grant.IsCloud() || u.AuthorizeURL != "" || usesTokenURL {
		return anywhere()
	}
	var networks []string
	if s, ok := view.Settings(); ok {
		networks = append(networks, s.Networks...)
	}
	if loopback.IsURL(u.URL) {
		networks = append(networks, "127.0.0.0/8", "::1/128")
	}
	return networks
}

func (o *authServerClients) get(ca []byte, networks []string) (*authServerClient, error) {
	return o.getWithAccess(ca, networks, "", nil)
}

func (o *authServerClients) getWithAccess(
	ca []byte, networks []string, upstream string, access transport.AccessFunc,
) (*authServerClient, error) {
	key := authServerClientKey{ca: sha256.Sum256(ca), allow: strings.Join(networks, " "), upstream: upstream}
	if cached, ok := o.cache.Get(key); ok {
		return cached, nil
	}
	roots, err := pemfile.RootsWith(ca)
	if err != nil {
		return nil, err
	}
	conf := discovery.Config{RootCAs: roots, ByProxy: slices.Equal(networks, anywhere()), Access: access}
	for _, text := range networks {
		prefix, err := netip.ParsePrefix(text)
		if err != nil {
			return nil, fmt.Errorf("network %q in spec.networks of the Cluster: %w", text, err)
		}
		conf.Allow = append(conf.Allow, prefix)
	}
	out := &authServerClient{Client: discovery.New(conf)}
	out.tokens = tokenclient.New(tokenclient.Config{
		Dial: out.Dial, DialPlain: out.DialPlain, RootCAs: roots, UserAgent: o.userAgent, Access: access,
	})
	return o.cache.GetOrPut(key, func() *authServerClient { return out }), nil
}
