package peer

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/bench/staff"
)

// documents is YAML text with resources.
type documents struct{ strings.Builder }

// add appends a resource. spec is a format for the members of its spec.
func (d *documents) add(kind, name, spec string, args ...any) {
	fmt.Fprintf(d, "---\n{apiVersion: sallyport/v1, kind: %s, metadata: {name: %s}, spec: {%s}}\n", kind, name, fmt.Sprintf(spec, args...))
}

// addSignIn appends the resources with which people sign in from their editors, and may use every upstream.
func (d *documents) addSignIn(origin string, idp *provider, sizes staff.Sizes) {
	sources := "claims: {groups: groups}"
	if sizes == staff.Company {
		sources += ", provisioning: {token: " + scimToken + "}"
	}
	d.add("Cluster", "default", "publicURL: %q, registration: true, accessTokenLifetime: 1h", origin)
	d.add("IdentityProvider", staff.Provider, "issuer: %q, %s, scopes: [offline_access], %s", idp.Issuer(), oauthClient(), sources)
	d.add("Policy", "staff", `allow: [{groups: ["%s#%s"], tools: ["*/*"]}]`, staff.Provider, staff.Everyone.ExternalID())
}

// caCert returns the server's CA certificate in PEM, or "" if the server has no TLS.
func (s *Server) caCert() (string, error) {
	if s.CAFile == "" {
		return "", nil
	}
	pem, err := os.ReadFile(s.CAFile)
	return string(pem), err
}

func (g *Gateway) apply(ctx context.Context, text string) error {
	parsed, err := manifest.ParseYAML("bench.yaml", []byte(text))
	if err != nil {
		return err
	}
	for _, d := range parsed {
		if _, err := g.Admin.Put(ctx, d.Resource, client.PutOptions{}); err != nil {
			return err
		}
	}
	return nil
}
